// Package reach tests the pod network by sending packets along the paths that pods use. No packet leaves the host: a
// temporary network namespace stands in for other machines, and a temporary nftables table for a Service and a node port.
// A running agent repeats one of these tests, the DNS query, with a [Prober].
package reach
