package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealAgentImportsSandboxImage: while the agent runs offline, containerd restarts and lacks its pause image, as after an upgrade.
func TestRealAgentImportsSandboxImage(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		ctr(t, c, "images", "rm", "--sync", testenv.PauseImage)
		require.NoError(t, c.Restart(t.Context()))
		names := []string{"a", "b", "c"}
		for _, name := range names {
			n.apply(name, podWithImage(name, testenv.BusyboxImage, "Never"))
		}
		for _, name := range names {
			n.awaitReady(name)
			require.NotContains(t, n.podEvents(name, "FailedCreatePodSandBox"), testenv.PauseImage)
		}
	})
}
