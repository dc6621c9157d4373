package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/network/services"
)

func TestClientNetworksExcludeOtherMachines(t *testing.T) {
	networks := func() []netip.Prefix {
		return []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24"), netip.MustParsePrefix("192.0.2.0/24")}
	}
	host := []string{"2001:db8::1", "192.0.2.1"}
	got := clientNetworks(nil, []netip.Addr{addr("192.0.2.7"), {}, addr("10.9.0.2"), addr("10.9.0.3"), addr("10.8.0.2")}, host, networks)
	require.Equal(t, "[10.8.0.2/32 10.9.0.0/24 192.0.2.7/32]", fmt.Sprint(got))
	require.Equal(t, "[10.9.0.0/24]", fmt.Sprint(clientNetworks(got, nil, host, networks)), "only the bridge outlives its pods")
}

// pickyRules refuses the rules of DNS while refuse is set.
type pickyRules struct {
	rules
	refuse        bool
	next, inForce DNSRoute
	refusals      int
}

func (r *pickyRules) SetDNS(route DNSRoute) { r.next = route }

func (r *pickyRules) Apply(context.Context, []services.State) error {
	if r.refuse && r.next.Address.IsValid() {
		r.refusals++
		return errors.New("not supported")
	}
	r.inForce = r.next
	return nil
}

func TestServicesWorkWhenOnlyTheRulesOfDNSAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &pickyRules{refuse: true}
		n := &nameserver{proxy: &Proxy{Options: Options{Rules: r}}, route: DNSRoute{Address: addr("10.96.0.10")}}
		states := services.Resolve([]services.Service{service()}, nil, nil)
		for range 2 {
			require.NoError(t, n.apply(t.Context(), states))
			require.ErrorContains(t, n.refusal, "not supported")
		}
		require.Equal(t, 1, r.refusals)

		r.refuse = false
		time.Sleep(retryPeriod)
		require.NoError(t, n.apply(t.Context(), states))
		require.NoError(t, n.refusal)

		r.refuse = true
		require.Error(t, n.apply(t.Context(), states))
		require.Equal(t, n.route, r.inForce, "a later failure must not remove the rules that pods use")
	})
}
