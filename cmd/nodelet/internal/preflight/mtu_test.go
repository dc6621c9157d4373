package preflight

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func defaultRoute(device, metric, mask string) string {
	return device + "\t00000000\t010200C0\t0003\t0\t0\t" + metric + "\t" + mask + "\t0\t0\t0\n"
}

func hostWithRoutes(routes string) files {
	return files{
		"/proc/net/route": routes + " ", "/sys/class/net/eth0/mtu": "1500\n", "/sys/class/net/ppp0/mtu": "1492\n", "/sys/class/net/ens5/mtu": "9001\n",
	}
}

func TestNewNetworkGetsSmallMTU(t *testing.T) {
	const all, half = "00000000", "00000080"
	for name, c := range map[string]struct{ routes, want string }{
		"offline":           {"", ""},
		"Ethernet":          {defaultRoute("eth0", "0", all), ""},
		"jumbo frames":      {defaultRoute("ens5", "0", all), ""},
		"PPPoE":             {defaultRoute("ppp0", "0", all), "1492"},
		"a backup link":     {defaultRoute("eth0", "100", all) + defaultRoute("ppp0", "700", all), "1492"},
		"a VPN":             {defaultRoute("eth0", "0", all) + defaultRoute("ppp0", "50", half), "1492"},
		"a blackhole route": {defaultRoute("*", "9", all) + defaultRoute("ppp0", "0", all), "1492"},
	} {
		t.Run(name, func(t *testing.T) {
			m := hostWithRoutes(c.routes).machine(t)
			_, network := checkCNIConfig(m, "/etc/cni/net.d")
			require.Equal(t, c.want, string(network.Plugins[0].MTU))
			require.Empty(t, checkMTU(m, network))
		})
	}
}

func TestCheckWarnsOfLargerPodMTU(t *testing.T) {
	for plugin, podMTU := range map[string]string{
		`{"type": "bridge"}`: "1500", `{"type": "ptp", "mtu": 9000}`: "9000",
		`{"type": "bridge", "mtu": 1492}`: "", `{"type": "bridge", "mtu": 1280}`: "", `{"type": "flannel", "mtu": "auto"}`: "",
	} {
		for file, text := range map[string]string{"/etc/cni/net.d/a.conf": plugin, "/etc/cni/net.d/a.conflist": `{"plugins": [` + plugin + `]}`} {
			host := hostWithRoutes(defaultRoute("ppp0", "0", "00000000"))
			host[file] = text
			m := host.machine(t)
			conf, network := checkCNIConfig(m, "/etc/cni/net.d")
			require.Equal(t, OK, conf.Status, text)
			results := checkMTU(m, network)
			if podMTU == "" {
				require.Empty(t, results, text)
				continue
			}
			require.Len(t, results, 1, text)
			require.Equal(t, Warn, results[0].Status)
			require.Contains(t, results[0].Message, "pods have an MTU of "+podMTU+", but ppp0 has only 1492")
			require.Contains(t, results[0].Fix, file)
		}
	}
}
