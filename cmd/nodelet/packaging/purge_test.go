package packaging_test

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRealPurgeKeepsClaims has dpkg purge a package with our removal scripts, in private namespaces.
func TestRealPurgeKeepsClaims(t *testing.T) {
	for _, scenario := range []string{"plain", "mountpoint", "symlink", "busy", "disks", "unused"} {
		t.Run(scenario, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "bash", "testdata/purge.sh", scenario, t.TempDir())
			cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
		})
	}
}
