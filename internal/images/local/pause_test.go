package local

import (
	"bufio"
	"debug/elf"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// TestPause checks that the pause program reaps children, keeps running, and exits on SIGTERM.
func TestPause(t *testing.T) {
	program, err := pauseProgram(goruntime.GOARCH)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "pause")
	require.NoError(t, os.WriteFile(path, program, 0o700))
	// The program inherits the shell's child through exec.
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", `sleep 0.1 & echo $!; exec "$0" >&-`, path)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	child, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := os.Stat("/proc/" + strings.TrimSpace(child))
		return os.IsNotExist(err)
	}, testTimeout, 5*time.Millisecond, "the exited child is reaped")
	require.NoError(t, cmd.Process.Signal(syscall.Signal(0)), "pause is still running")
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait(), "pause exits with code 0")
}

// TestPauseArchive checks that the archive is reproducible and small.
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

func TestRealPauseSource(t *testing.T) {
	needs.Isolation(t)
	for arch, assembler := range map[string]string{"amd64": "x86_64-linux-gnu-as", "arm64": "aarch64-linux-gnu-as"} {
		path := filepath.Join(t.TempDir(), "pause.o")
		out, err := exec.CommandContext(t.Context(), assembler, "-o", path, "pause/"+arch+".s").CombinedOutput()
		require.NoError(t, err, "make deps installs the assemblers\n%s", out)
		object, err := elf.Open(path)
		require.NoError(t, err)
		assembled, err := object.Section(".text").Data()
		require.NoError(t, errors.Join(err, object.Close()))
		embedded, err := pauseCode.ReadFile("pause/" + arch + ".bin")
		require.NoError(t, err)
		require.Equal(t, assembled, embedded, arch)
	}
}
