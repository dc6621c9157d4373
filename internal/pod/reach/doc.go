// Package reach builds the addresses, HTTP requests and commands of probes and lifecycle hooks, following the kubelet's
// rules. Callers send the requests and run the commands.
package reach
