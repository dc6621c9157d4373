// Package cluster is the client of a remote control plane. [Source] delivers the pods bound to this node, and
// [Reporter] writes their status. A pod is delivered once all its references are resolved or known to be
// missing; until then it is never treated as deleted.
//
//   - registration maintains the Node and its Lease.
//   - certificates bootstraps and rotates the node's certificates.
package cluster
