package preflight

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/criinfo"
)

// hasOnlyIPv4 reports whether a network is known to give pods no IPv6 address.
func (n cniNetwork) hasOnlyIPv4() bool {
	var subnets []netip.Prefix
	for _, p := range append([]cniPlugin{n.cniPlugin}, n.Plugins...) {
		subnets = append(subnets, p.IPAM.subnets()...)
	}
	return len(subnets) > 0 && !slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return !p.Addr().Is4() })
}

// subnets returns the subnets of host-local. Other types get their addresses from elsewhere.
func (i ipam) subnets() (list []netip.Prefix) {
	if i.Type != "host-local" {
		return nil
	}
	var single netip.Prefix
	if json.Unmarshal(i.Subnet, &single) == nil {
		list = append(list, single)
	}
	var sets [][]struct {
		Subnet netip.Prefix `json:"subnet"`
	}
	if json.Unmarshal(i.Ranges, &sets) == nil {
		for _, r := range slices.Concat(sets...) {
			list = append(list, r.Subnet)
		}
	}
	return list
}

// PodsHaveOnlyIPv4 reports whether the runtime's pod network is known to have no IPv6. It is false if the runtime does not answer.
func PodsHaveOnlyIPv4(ctx context.Context, m Machine, c *config.Configuration) bool {
	socket := socketPath(c.ContainerRuntimeEndpoint)
	cri, err := m.Runtime(socket, socket)
	if err != nil {
		return false
	}
	defer func() { _ = cri.Close() }() // the answer is complete
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	status, err := cri.Status(ctx, &runtimeapi.StatusRequest{Verbose: true})
	if err != nil {
		return false
	}
	_, network := checkCNIConfig(m, criinfo.Parse(status.GetInfo()).CNIConfDir())
	return network.hasOnlyIPv4()
}

// hasIPv6DefaultRoute ignores the routes through lo, which reject packets.
func hasIPv6DefaultRoute(m Machine) bool {
	for line := range strings.Lines(m.readFile("/proc/net/ipv6_route")) {
		// destination, its prefix length, source, its prefix length, next hop, metric, references, use, flags, device
		if f := strings.Fields(line); len(f) == 10 && f[1] == "00" && f[9] != "lo" {
			return true
		}
	}
	return false
}

// checkIPv6Only warns on a standalone machine that reaches other networks only over IPv6. It judges by routes, because such a machine
// often has an IPv4 address on a private network or a VPN.
func (r *runtimeInfo) checkIPv6Only(m Machine, c *config.Configuration) []Result {
	if c.JoinsCluster() || slices.ContainsFunc(routes(m), route.isDefault) || !hasIPv6DefaultRoute(m) {
		return nil
	}
	var effects []string
	if !c.Services.Off() {
		effects = append(effects, "Services answer only over IPv4")
	}
	if _, network := checkCNIConfig(m, r.config.CNIConfDir()); network.hasOnlyIPv4() {
		effects = append(effects, "pods have only IPv4, so they reach no IPv6 server, and their host ports answer no IPv6 client")
	}
	if len(effects) == 0 {
		return nil
	}
	return []Result{warn("ipv6",
		"give the machine IPv4, or set hostNetwork: true for the pods that need IPv6, such as a proxy; see nodelet help services",
		"this machine has a default route only for IPv6: %s", strings.Join(effects, "; "))}
}
