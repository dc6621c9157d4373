package local

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestPause: the program of a sandbox reaps what is left to it, goes on, and ends on TERM.
func TestPause(t *testing.T) {
	program, err := pauseProgram(goruntime.GOARCH)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "pause")
	require.NoError(t, os.WriteFile(path, program, 0o700)) //nolint:gosec // it is a program
	// The shell leaves a child behind, and becomes the program in the same process.
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", `sleep 0.1 & echo $!; exec "$0" >&-`, path)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	child, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := os.Stat("/proc/" + strings.TrimSpace(child))
		return os.IsNotExist(err)
	}, patience, 5*time.Millisecond, "a process that has ended is reaped")
	require.NoError(t, cmd.Process.Signal(syscall.Signal(0)), "it is there")
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait(), "it ends with 0")
}

// TestPauseArchive: it is the same each time, and small.
func TestPauseArchive(t *testing.T) {
	for _, arch := range []string{"amd64", "arm64"} {
		first, err := pauseArchive("registry.k8s.io/pause:3.8", arch)
		require.NoError(t, err)
		again, err := pauseArchive("registry.k8s.io/pause:3.8", arch)
		require.NoError(t, err)
		require.Equal(t, first, again)
		require.Less(t, len(first), 16<<10)
	}
	_, err := pauseArchive("x", "mips")
	require.EqualError(t, err, "cannot build the sandbox image for mips: import one with nodelet images import")
}
