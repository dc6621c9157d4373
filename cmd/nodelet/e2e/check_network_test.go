package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealCheckExplainsADeadNetwork breaks the network under a running pod, and follows the check's advice as it is printed.
func TestRealCheckExplainsADeadNetwork(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, _ *testenv.Containerd, n *node) {
		t.Helper()
		n.start()
		n.apply("web", httpPod("web", 8080))
		n.awaitLAN("8080")
		const bridge = `"$(ip -o link show type bridge | cut -d' ' -f2 | tr -d :)"`
		for _, fault := range []string{"ip -4 address flush dev " + bridge, "ip link set dev " + bridge + " down"} {
			runShell(t, fault)
			require.Contains(t, n.checkResult("bridge").Message, "has restored it", fault)
			n.awaitLAN("8080")
		}
		require.Zero(t, n.checkResult("bridge"))

		for name, fault := range map[string]string{"forwarding": "sysctl -w net.ipv4.ip_forward=0", "firewall": "iptables -P FORWARD DROP"} {
			runShell(t, fault)
			result := n.checkResult(name)
			require.Equal(t, preflight.Fail, result.Status, fault)
			runShell(t, result.Fix)
			n.awaitLAN("8080")
		}
	})
}

// TestRealCheckTriesTheRules uses an nft that refuses one expression, as a kernel without its module does.
func TestRealCheckTriesTheRules(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, _ *testenv.Containerd, n *node) {
		t.Helper()
		refuse := func(expression string) preflight.Result {
			runShell(t, `nft=$(command -v nft); cp $nft /run/nft; cat >/run/picky <<'END'
#!/bin/sh
input=$(cat)
case $input in *" `+expression+` "*) echo 'Error: Could not process rule' >&2; exit 1;; esac
echo "$input" | /run/nft "$@"
END
				chmod +x /run/picky; mount --bind /run/picky $nft`)
			defer runShell(t, "umount $(command -v nft)")
			return n.checkResult("services")
		}
		result := refuse("socket")
		require.Equal(t, preflight.OK, result.Status)
		require.Contains(t, result.Message, "lacks nft_socket")
		result = refuse("numgen")
		require.Equal(t, preflight.Fail, result.Status)
		require.Contains(t, result.Message, "Could not process rule")
	})
}

// leftoverRules are the rules that each mode of kube-proxy leaves behind, reduced to those that name it or that drop packets.
var leftoverRules = map[string]string{
	"iptables": "iptables -t nat -N KUBE-SERVICES; iptables -t nat -A PREROUTING -j KUBE-SERVICES",
	"nftables": "nft 'table ip kube-proxy { chain filter-forward { type filter hook forward priority -110; ip daddr 10.96.0.0/12 drop; }; }'",
}

// TestRealCheckExplainsTheRulesOfKubeProxy follows the check's advice as it is printed. A restart saves the minute until the agent
// looks for another proxy again.
func TestRealCheckExplainsTheRulesOfKubeProxy(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, _ *testenv.Containerd, n *node) {
		t.Helper()
		n.start()
		n.apply("web", httpPod("web", 8080))
		n.apply("services", nodePortServices)
		n.awaitLAN("8080", "30080")
		for mode, rules := range leftoverRules {
			n.stop()
			runShell(t, rules)
			n.start()
			n.eventually("the Service is not served", func() bool { return !reachableFromLAN("192.0.2.1:30080") })
			results := n.checkResults()
			require.Equal(t, preflight.Warn, results["services"].Status, mode)
			require.Contains(t, n.output("services"), results["services"].Fix, mode)
			require.NotContains(t, results, "firewall", mode)
			require.NotContains(t, results, "pod dns", mode)

			_, cleanup, _ := strings.Cut(results["services"].Fix, "and run ")
			n.stop()
			runShell(t, cleanup)
			n.start()
			n.awaitLAN("8080", "30080")
		}
	})
}
