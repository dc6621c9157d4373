// Package dns serves the Kubernetes DNS specification for the Services of this node, and forwards other
// queries to the machine's resolvers.
//
// The server listens in a network namespace of its own, behind a veth pair. Its port 53 therefore conflicts
// with no other program, and queries of pods pass the FORWARD chain like those to any other resolver, not
// INPUT, which host firewalls close. Only the server's sockets hold the namespace: however the agent ends,
// the kernel removes the link, its route and its masqueraded flows. The rules of package proxy then send
// queries to the machine's resolver instead.
package dns
