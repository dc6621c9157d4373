// Package hooks runs the lifecycle hooks of containers: a command, an HTTP
// request, a TCP connection or a sleep, by the kubelet's rules (HK rows). When to
// run one, how long it may take and what its failure means is decided elsewhere.
package hooks
