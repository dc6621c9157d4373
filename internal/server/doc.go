// Package server serves the HTTP API on the agent's socket, and optionally the metrics on TCP. [Agent] lists the operations.
//
//   - kubeletapi serves the kubelet API to a cluster over HTTPS.
//   - kubeapi serves a read-only Kubernetes API on a standalone node; kubeapi/access authenticates its clients.
package server
