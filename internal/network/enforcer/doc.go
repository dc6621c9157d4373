// Package enforcer enforces the NetworkPolicies of a standalone node with an nftables table of its own.
//
// The kernel decides about each connection, so the rules hold while the agent is down. They filter only forwarded packets, after
// Services and host ports have translated them. Traffic between a pod and the machine is not forwarded, and so is never filtered.
package enforcer
