package node

import (
	"net"
	"slices"
	"sync/atomic"
)

// Addresses tracks the IP addresses of a machine whose network can change. It is safe for concurrent use.
type Addresses struct {
	initial []string
	fixed   bool
	current atomic.Pointer[[]string]
}

// NewAddresses starts with the addresses at startup. Fixed ones are configured, and never change.
func NewAddresses(initial []string, fixed bool) *Addresses {
	a := &Addresses{initial: initial, fixed: fixed}
	a.current.Store(&initial)
	return a
}

// Get returns the result of the last Refresh. It must not be changed.
func (a *Addresses) Get() []string { return *a.current.Load() }

// Refresh reads the network interfaces and reports whether the addresses have changed.
func (a *Addresses) Refresh() (changed bool) {
	if a.fixed {
		return false
	}
	list, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	var assigned []string
	for _, address := range list {
		if n, ok := address.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			assigned = append(assigned, n.IP.String())
		}
	}
	return a.update(assigned, hostIPs())
}

// update prefers the initial addresses while they are assigned, so that the interfaces and virtual IPs that pods add
// later do not become the node's. Without any network, the last addresses stay.
func (a *Addresses) update(assigned, detected []string) (changed bool) {
	next := a.initial
	if slices.ContainsFunc(next, func(ip string) bool { return !slices.Contains(assigned, ip) }) {
		next = detected
	}
	if net.ParseIP(next[0]).IsLoopback() {
		return false
	}
	return !slices.Equal(*a.current.Swap(&next), next)
}
