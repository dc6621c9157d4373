package proxy

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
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
