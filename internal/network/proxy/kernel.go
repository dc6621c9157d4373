package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network/services"
)

// ruleHostKeepsPort needs nft_socket, which the kernel of WSL2 lacks. Without it, a host process gets its port only when
// Table.Listening next runs.
const ruleHostKeepsPort = "socket transparent { 0, 1 } return"

// optionalRules returns the rules without which the table still works.
func optionalRules() []string { return []string{ruleHostKeepsPort, ruleAcceptIPsec} }

// loadSupported calls load, and once more without the optional rules that the kernel refuses. Those rules stay out only if that
// has helped, so that a passing failure of nft costs no rule.
func (t *Table) loadSupported(
	ctx context.Context, states []services.State, n topology, load func(context.Context, []services.State, topology) error,
) error {
	n.refused = t.refused
	err := load(ctx, states, n)
	if err != nil && !errors.Is(err, errNFTTimeout) {
		if n.refused = t.findRefused(ctx); !slices.Equal(n.refused, t.refused) {
			if err = load(ctx, states, n); err == nil {
				t.refused = n.refused
				klog.V(1).InfoS("Omitting the optional rules that the kernel refuses", "rules", t.refused)
			}
		}
	}
	if err != nil && !errors.Is(err, errNFTTimeout) {
		return fmt.Errorf("cannot apply the Service rules: nft rejected them; the kernel needs nf_tables with NAT: %w", err)
	}
	return err
}

// findRefused tries each optional rule alone. It finds none while nft fails even without a rule.
func (t *Table) findRefused(ctx context.Context) (refused []string) {
	try := func(rules ...string) error {
		const chain = "trial"
		tx := t.nft.NewTransaction()
		tx.Add(&knftables.Table{})
		tx.Add(&knftables.Chain{Name: chain})
		for _, rule := range rules {
			tx.Add(&knftables.Rule{Chain: chain, Rule: rule})
		}
		return callNFT(ctx, t.nft.Check, tx)
	}
	for _, rule := range optionalRules() {
		if err := try(rule); err != nil && !errors.Is(err, errNFTTimeout) && try() == nil {
			refused = append(refused, rule)
		}
	}
	return refused
}

// TryRules passes a table with every kind of rule to the kernel, as an agent does, but commits nothing. Without withServices,
// the table has only the restrictions of Access. It reports whether a new host process gets its port from a Service at once.
// The error is context.DeadlineExceeded if nft was too slow to tell.
func TryRules(ctx context.Context, withServices bool) (hostKeepsPorts bool, err error) {
	t := NewTable("nodelet-trial")
	if err := t.open(); err != nil {
		return false, err
	}
	states, n := sampleTable()
	if !withServices {
		states, n = nil, topology{access: n.access}
	}
	err = t.loadSupported(ctx, states, n, func(ctx context.Context, states []services.State, n topology) error {
		tx := t.nft.NewTransaction()
		write(tx, states, n)
		return callNFT(ctx, t.nft.Check, tx)
	})
	if errors.Is(err, errNFTTimeout) {
		return false, context.DeadlineExceeded
	}
	return !slices.Contains(t.refused, ruleHostKeepsPort), err
}

// sampleTable returns the input for which contentsOf writes every kind of rule.
func sampleTable() (states []services.State, n topology) {
	pods := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	clusterIP := netip.MustParseAddr("198.51.100.1")
	n = topology{
		bridges: pods,
		dns:     DNSRoute{Address: clusterIP, Link: "dns", Fallback: netip.MustParseAddr("203.0.113.1"), Clients: pods},
		access: Access{
			LocalNetworks: pods, RestrictClusterIPs: true, IsolatedPodNetworks: pods, APIPort: 10250, ProtectLoopback: true,
			ClosedUplinks: []string{"eth0"}, OpenPodNetworks: pods,
		},
	}
	for i, affinity := range []corev1.ServiceAffinity{corev1.ServiceAffinityNone, corev1.ServiceAffinityClientIP} {
		clusterIP = clusterIP.Next()
		s := &corev1.Service{
			Namespace: corev1.NamespaceDefault, Name: string(affinity),
			Spec: corev1.ServiceSpec{ClusterIP: clusterIP.String(), SessionAffinity: affinity},
		}
		states = append(states, services.State{Service: services.Service{Service: s}, AwaitingEndpoints: true, Ports: []services.Port{{
			Protocol: corev1.ProtocolTCP, Port: 80,
			Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.2:80"), netip.MustParseAddrPort("192.0.2.3:80")},
			NodePorts: []int32{30000 + int32(i)}, HasRemoteEndpoint: true,
		}}})
	}
	return states, n
}
