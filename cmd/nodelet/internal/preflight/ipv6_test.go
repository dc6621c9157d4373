package preflight

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	ipv4Addresses      = `{"type": "host-local", "ranges": [[{"subnet": "10.88.0.0/16"}]]}`
	dualStackAddresses = `{"type": "host-local", "ranges": [[{"subnet": "10.88.0.0/16"}], [{"subnet": "fd00::/64"}]]}`
)

func hostWithIPAM(addresses string) files {
	return healthyHost().with(files{"/etc/cni/net.d/10-bridge.conflist": `{"plugins": [{"type": "bridge", "ipam": ` + addresses + `}]}`})
}

func TestPodsHaveOnlyIPv4(t *testing.T) {
	for addresses, want := range map[string]bool{
		ipv4Addresses:      true,
		dualStackAddresses: false,
		`{"type": "host-local", "subnet": "10.88.0.0/16"}`:                                        true,
		`{"type": "host-local", "subnet": "10.88.0.0/16", "ranges": [[{"subnet": "fd00::/64"}]]}`: false,
		`{"type": "host-local", "subnet": "usePodCidr"}`:                                          false,
		`{"type": "other", "subnet": "10.88.0.0/16", "ranges": 7}`:                                false,
	} {
		m := hostWithIPAM(addresses).machine(t)
		conf, _ := checkCNIConfig(m, "/etc/cni/net.d")
		require.Equal(t, OK, conf.Status, addresses)
		require.Equal(t, want, PodsHaveOnlyIPv4(t.Context(), m, defaultConfig()), addresses)

		m.Runtime = func(string, string) (Runtime, error) { return nil, errors.New("unreachable") }
		require.False(t, PodsHaveOnlyIPv4(t.Context(), m, defaultConfig()))
	}
}

func TestCheckWarnsOfMachineWithOnlyIPv6(t *testing.T) {
	zero := strings.Repeat("0", 32)
	ipv6Default := func(device string) string {
		return zero + " 00 " + zero + " 00 " + zero + " 00000400 00000001 00000000 00000003 " + device + "\n"
	}
	const privateIPv4 = "eth1\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\t0\t0\t0\n"
	for name, c := range map[string]struct {
		ipv4, ipv6, addresses string
		warns, namesPods      bool
	}{
		"offline":              {"", ipv6Default("lo"), ipv4Addresses, false, false},
		"both families":        {defaultRoute("eth0", "0", "00000000"), ipv6Default("eth0"), ipv4Addresses, false, false},
		"only IPv6":            {"", ipv6Default("eth0") + ipv6Default("lo"), ipv4Addresses, true, true},
		"private IPv4 network": {privateIPv4, ipv6Default("eth0"), ipv4Addresses, true, true},
		"pods have IPv6":       {"", ipv6Default("eth0"), dualStackAddresses, true, false},
	} {
		m := hostWithIPAM(c.addresses).with(files{"/proc/net/route": c.ipv4, "/proc/net/ipv6_route": c.ipv6}).machine(t)
		got := strings.Join(problems(Run(t.Context(), m, defaultConfig())), "\n")
		require.Equal(t, c.warns, strings.Contains(got, "warn ipv6: this machine has a default route only for IPv6: Services"), name)
		require.Equal(t, c.namesPods, strings.Contains(got, "pods have only IPv4"), name)
	}
}
