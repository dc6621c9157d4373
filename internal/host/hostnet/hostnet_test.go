package hostnet

import (
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNodeIPs(t *testing.T) {
	// Each address is a link, a prefix and its properties. A number is the metric of a default route.
	for name, c := range map[string]struct{ assigned, current, want string }{
		"offline":               {"cni0 10.88.0.1/16 bridge, flannel.1 10.244.0.0/32", "10.0.0.1", "127.0.0.1"},
		"a late lease":          {"eth0 10.0.0.1/24", "127.0.0.1", "10.0.0.1"},
		"the default route":     {"eth0 10.0.0.1/24, wlan0 10.1.0.1/24 600", "10.0.0.1", "10.1.0.1"},
		"the lower metric":      {"wlan0 10.1.0.1/24 600, eth0 10.0.0.1/24 100", "10.1.0.1", "10.0.0.1"},
		"the route is lost":     {"eth0 10.0.0.1/24, eth1 10.1.0.1/24", "10.1.0.1", "10.1.0.1"},
		"no cable":              {"eth0 10.0.0.1/24 down, eth1 10.1.0.1/24", "10.0.0.1", "10.1.0.1"},
		"the route's source":    {"eth0 10.0.0.1/24 0, eth0 10.1.0.1/24 0 source", "10.0.0.1", "10.1.0.1"},
		"a virtual IP":          {"eth0 10.0.0.100/32 0, eth0 10.0.0.1/24 0", "10.0.0.100", "10.0.0.1"},
		"an unknown pod bridge": {"pods 10.88.0.1/16 bridge, eth0 10.0.0.1/24", "10.88.0.1", "10.0.0.1"},
		"an uplink named veth":  {"veth0 10.0.0.1/24 0", "", "10.0.0.1"},
		"privacy addresses":     {"eth0 2001:db8::9/64 0 auxiliary, eth0 2001:db8::1/64 0, eth0 10.0.0.1/24 0", "", "10.0.0.1 2001:db8::1"},
		"a VPN":                 {"eth0 10.0.0.1/24 0, wg0 fd00::1/64", "10.0.0.1", "10.0.0.1"},
		"only IPv6":             {"docker0 172.17.0.1/16 bridge, eth0 2001:db8::1/64", "", "2001:db8::1"},
	} {
		var assigned []address
		for text := range strings.SplitSeq(c.assigned, ",") {
			f := strings.Fields(text + " -")
			metric, err := strconv.ParseInt(f[2], 10, 64)
			if err != nil {
				metric = noDefaultRoute
			}
			assigned = append(assigned, address{
				link: f[0], prefix: netip.MustParsePrefix(f[1]), metric: metric, routeSource: slices.Contains(f, "source"),
				noCarrier: slices.Contains(f, "down"), bridge: slices.Contains(f, "bridge"), auxiliary: slices.Contains(f, "auxiliary"),
			})
		}
		require.Equal(t, strings.Fields(c.want), summarize(assigned, Addresses{NodeIPs: strings.Fields(c.current)}).NodeIPs, name)
	}
}

func linkAddress(link, prefix string) address {
	return address{link: link, prefix: netip.MustParsePrefix(prefix), metric: noDefaultRoute}
}

func TestLosingIPv4KeepsThePrimaryFamily(t *testing.T) {
	offline := summarize(nil, summarize([]address{linkAddress("eth0", "192.0.2.7/24")}, Addresses{}))
	got := summarize([]address{linkAddress("eth0", "fd12::7/64"), linkAddress("veth1", "10.88.0.1/32")}, offline)
	require.Equal(t, []string{"127.0.0.1", "fd12::7"}, got.NodeIPs)
	require.Equal(t, "10.88.0.1", got.ContainerGateway.String())
}

func TestLANInsideAContainerNetwork(t *testing.T) {
	got := summarize([]address{linkAddress("cni0", "10.88.0.1/16"), linkAddress("docker0", "172.17.0.1/16"), linkAddress("eth0", "10.88.5.7/24")}, Addresses{})
	require.Equal(t, "[10.88.0.0/16] [172.17.0.1/16]", fmt.Sprint(got.Conflicts, got.ContainerNetworks))
}

func TestConfiguredNodeIPsStay(t *testing.T) {
	require.Equal(t, []string{"203.0.113.7"}, NewMonitor([]string{"203.0.113.7"}, "").NodeIPs())
}

func TestMonitorFollowsResolvConf(t *testing.T) {
	dir := t.TempDir()
	m := NewMonitor(nil, dir+"/etc/resolv.conf")
	require.Contains(t, m.ResolvConf().Problem, "no such file")
	changed := m.NotifyResolvConf(make(chan struct{}, 1))
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	for _, step := range []struct{ script, want string }{
		{"mkdir etc; printf a > etc/resolv.conf", "a"},
		{"printf b >> etc/resolv.conf", "ab"},
		{"ln -s run var-run; ln -sf ../var-run/manager/file etc/resolv.conf", ""},
		{"mkdir -p run/manager; printf c > run/manager/file", "c"},
		{"printf d > new; mv new run/manager/file", "d"},
		{"ln -s $PWD/run/manager/file new; rm run/manager/file; mv new run/manager/file", ""}, // a loop
		{"rm -r run; mkdir -p run/manager; printf e > run/manager/file", "e"},
		{"mkfifo new; mv new etc/resolv.conf", ""},
	} {
		cmd := exec.Command("sh", "-ec", step.script)
		cmd.Dir = dir
		require.NoError(t, cmd.Run())
		for m.ResolvConf().Text != step.want {
			select {
			case <-changed:
			case <-time.After(resyncPeriod / 2):
				t.Fatalf("no event after: %s", step.script)
			}
		}
	}
}
