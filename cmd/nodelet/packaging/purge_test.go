package packaging_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// TestRealPurgeKeepsClaims has dpkg purge a package with our removal scripts, in private namespaces.
func TestRealPurgeKeepsClaims(t *testing.T) {
	needs.Isolation(t)
	for _, scenario := range []string{"plain", "mountpoint", "symlink", "busy", "disks", "unused"} {
		t.Run(scenario, func(t *testing.T) { runIsolated(t, "testdata/purge.sh", scenario, t.TempDir()) })
	}
}

// TestRealKubeletPackageTakesOverTheUnit has dpkg replace and then purge an existing kubelet package.
func TestRealKubeletPackageTakesOverTheUnit(t *testing.T) {
	needs.Isolation(t)
	runIsolated(t, "testdata/replace.sh", t.TempDir())
}

// runIsolated runs a bash script in private mount and network namespaces.
func runIsolated(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", args...)
	unshare.Command(cmd, unshare.Mounts|unshare.Network)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
