// Package dns implements the Kubernetes DNS specification for this node's Services, and forwards other queries to the
// host's resolvers.
//
// The server listens in a dedicated network namespace, behind a veth pair. Its port 53 therefore conflicts with no
// other program, and pod queries traverse the FORWARD chain instead of INPUT, which host firewalls often block. Only
// the server's sockets keep the namespace alive, so even if the agent crashes, the kernel removes the link, its route
// and its conntrack entries. The rules of package proxy then redirect queries to the host's resolver.
package dns
