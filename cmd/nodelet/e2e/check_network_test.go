package e2e

import (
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
