// Package policies turns NetworkPolicies and pods into the connections that are allowed. It is pure; package enforcer writes the result
// to the kernel.
package policies
