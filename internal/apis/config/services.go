package config

import (
	"net/netip"
	"slices"
)

// Services configures how Services work.
type Services struct {
	// Enabled provides Service addresses, routing rules and DNS names. Unset means true. Even then, nodelet writes
	// no rules or names while another Service proxy, such as kube-proxy, runs on the host.
	Enabled *bool `json:"enabled,omitempty"`
	// ClusterIPRange is the IPv4 CIDR for Service addresses, from /8 to /29. It must not overlap a network that pods
	// need to reach.
	ClusterIPRange string `json:"clusterIPRange,omitempty"`
}

// The values of routedAccess.
const (
	RoutedNone = "None"
	RoutedPods = "Pods"
	RoutedAll  = "All"
)

// Off reports whether Services are switched off.
func (s Services) Off() bool { return IsOff(s.Enabled) }

// IsolatesPods reports whether other hosts are blocked from reaching pod IPs. In a cluster they never are.
func (c *Configuration) IsolatesPods() bool { return c.RoutedAccess == RoutedNone && !c.JoinsCluster() }

// ClosesUplinks reports whether blockUplinkRouting applies. In a cluster it does not, because other nodes route through this one.
func (c *Configuration) ClosesUplinks() bool { return c.BlockUplinkRouting && !c.JoinsCluster() }

func (c *Configuration) checkServices(l *errorList) {
	l.check(slices.Contains([]string{RoutedNone, RoutedPods, RoutedAll}, c.RoutedAccess), "routedAccess",
		"%q is not %s, %s or %s", c.RoutedAccess, RoutedNone, RoutedPods, RoutedAll)
	p, err := netip.ParsePrefix(c.Services.ClusterIPRange)
	l.check(err == nil && p.Addr().Is4() && p.Bits() >= 8 && p.Bits() <= 29, "services.clusterIPRange",
		"%q is not a range of IPv4 addresses between /8 and /29, such as 10.96.0.0/12", c.Services.ClusterIPRange)
}
