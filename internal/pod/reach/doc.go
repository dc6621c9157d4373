// Package reach is how probes and lifecycle hooks get to a container: addresses
// and named ports, HTTP requests by the kubelet's rules, commands with their
// variables. It makes what is asked, and asks nothing itself.
package reach
