package cli

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// Only a similar flag is suggested.
func TestNearestFlag(t *testing.T) {
	cmd := &cobra.Command{Use: "x"}
	for _, name := range []string{"root-dir", "run-dir", "static-pod-path", "secret"} {
		cmd.Flags().String(name, "", "")
	}
	require.NoError(t, cmd.Flags().MarkHidden("secret"))
	for given, want := range map[string]string{
		"statc-pod-path": "static-pod-path", "root-dirr": "root-dir", "rundir": "run-dir", "secrets": "", "kubeconfig": "",
	} {
		require.Equal(t, want, nearestFlag(cmd, given), given)
	}
}
