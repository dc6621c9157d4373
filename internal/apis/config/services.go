package config

import "net/netip"

// Services configures how Services work.
type Services struct {
	// Enabled with false switches Services off: they have no addresses, no names and no
	// rules. Not set, they work, unless a kube-proxy serves this machine.
	Enabled *bool `json:"enabled,omitempty"`
	// ClusterIPRange is the range of IPv4 addresses that Services get theirs from. It must
	// not be in use in a network that pods are to reach.
	ClusterIPRange string `json:"clusterIPRange,omitempty"`
}

// Off reports whether Services are switched off.
func (s Services) Off() bool { return s.Enabled != nil && !*s.Enabled }

func (c *Configuration) checkServices(l *faultList) {
	p, err := netip.ParsePrefix(c.Services.ClusterIPRange)
	l.check(err == nil && p.Addr().Is4() && p.Bits() >= 8 && p.Bits() <= 29, "services.clusterIPRange",
		"%q is not a range of IPv4 addresses between /8 and /29, such as 10.96.0.0/12", c.Services.ClusterIPRange)
}
