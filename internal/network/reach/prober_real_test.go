package reach

import (
	"context"
	"net/netip"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/network/dns"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func runShell(t *testing.T, script string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-exc", script).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// TestRealProber breaks the path from a pod to a DNS server on a node that has no route to other machines.
func TestRealProber(t *testing.T) {
	needs.Isolation(t)
	if !unshare.Test(t, unshare.Network) {
		return
	}
	process := exec.CommandContext(t.Context(), "sleep", "600")
	process.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	require.NoError(t, process.Start())
	t.Cleanup(func() { _ = process.Wait() })
	runShell(t, "pid="+strconv.Itoa(process.Process.Pid)+`
		ip link set lo up; ip link add pods type bridge; ip address add 10.88.0.1/24 dev pods; ip link set pods up
		ip link add pod type veth peer name eth0 netns $pid; ip link set pod master pods up
		nsenter -t $pid -n sh -ec 'ip address add 10.88.0.2/24 dev eth0; ip link set eth0 up; ip route add default via 10.88.0.1'
		echo 1 > /proc/sys/net/ipv4/ip_forward
		nft 'table ip node { chain nat { type nat hook postrouting priority 100; ip daddr 10.96.0.10 masquerade; }
			chain filter { type filter hook forward priority 0; }; }'`)
	address := netip.MustParseAddr("10.96.0.10")
	link, err := dns.OpenLink("dns", address)
	require.NoError(t, err)
	p := &Prober{
		Server: func() netip.Addr { return address }, Query: Query("cluster.local"),
		PID: func(context.Context, string) (int, error) { return process.Process.Pid, nil },
	}
	check := func() (failure string) {
		for range failureThreshold {
			p.testedAt = time.Time{}
			failure = p.Check(t.Context(), []*podsync.Report{runningPod(2)})
		}
		return failure
	}
	require.Empty(t, check(), "a server that is too busy to read its queries")
	require.Zero(t, p.client.PID, "no query has succeeded")
	resolvers := dns.NewResolvers(func() hostnet.ResolvConf { return hostnet.ResolvConf{} }, address)
	defer dns.Serve(t.Context(), link.UDP, link.TCP, dns.NewZone("cluster.local", nil), resolvers).Close()

	const flush = "nft flush chain ip node filter"
	for _, tt := range []struct{ fault, repair string }{
		{"nft add rule ip node filter drop", flush},
		{"nft add rule ip node filter reject with icmp type admin-prohibited", flush},
		{"nft add rule ip node filter meta l4proto tcp reject with tcp reset", flush},
		{"echo 0 > /proc/sys/net/ipv4/ip_forward", "echo 1 > /proc/sys/net/ipv4/ip_forward"},
		{"ip address flush dev pods", "ip address add 10.88.0.1/24 dev pods"},
	} {
		runShell(t, tt.fault)
		require.Contains(t, check(), "query from pod shop/web-2", tt.fault)
		runShell(t, tt.repair)
		require.Empty(t, check(), tt.repair)
	}

	require.NoError(t, process.Process.Kill())
	_, err = process.Process.Wait()
	require.NoError(t, err)
	require.Empty(t, check(), "the pod is gone")
}
