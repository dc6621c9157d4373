package runtime

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// start starts a long-running shell with a fake command line.
func start(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh")
	cmd.Args = args
	require.NoError(t, cmd.Start())
	require.Eventually(t, func() bool { // /proc shows the command line after a short delay
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", cmd.Process.Pid))
		return err == nil && len(text) > 0
	}, time.Minute, time.Millisecond)
	return cmd
}

// KillShim kills only the shim of the given sandbox.
func TestKillShimSparesUnrelatedProcesses(t *testing.T) {
	shim := start(t, "/opt/containerd-shim-runc-v2", "-c", "kill -STOP $$", "x", "-namespace", "k8s.io", "-id", "abc")
	others := []*exec.Cmd{
		start(t, "containerd-shim-runc-v2", "-c", "kill -STOP $$", "x", "-id", "abcd"),
		start(t, "sh", "-c", "kill -STOP $$", "x", "-id", "abc"),
	}
	c := New(Options{})
	require.NoError(t, c.KillShim(t.Context(), "abc", ""))
	require.ErrorContains(t, shim.Wait(), "killed")
	require.EqualError(t, c.KillShim(t.Context(), "abc", ""), "cannot kill the shim of sandbox abc: there is no such process")
	for _, other := range others {
		require.NoError(t, other.Process.Kill(), "the process must survive")
		require.Error(t, other.Wait())
	}
}

// A shim gets time to exit after its sandbox is removed, before it counts as leaked.
func TestLeakedShims(t *testing.T) {
	shim := start(t, "containerd-shim-runc-v2", "-c", "kill -STOP $$", "x", "-id", "gone")
	c := New(Options{})
	c.processes.removed.add("gone")
	c.processes.removed.add("other")
	c.KillOrphanedShims()
	require.Equal(t, "gone", shimSandboxID(shim.Process.Pid))
	c.KillOrphanedShims()
	require.ErrorContains(t, shim.Wait(), "killed")
	require.Empty(t, c.processes.removed.shims())
}

func TestContainerCgroupPattern(t *testing.T) {
	id := strings.Repeat("0123456789abcdef", 4)
	for _, in := range []string{
		"0::/nodelet/burstable/pod1-2/" + id + "\n",
		"0::/nodelet.slice/nodelet-pod1_2.slice/cri-containerd-" + id + ".scope\n",
		"0::/nodelet/pod1-2/" + id + "/init.scope\n",
		"2:cpu:/\n1:memory:/k8s.io/" + id + "\n0::/\n",
		"0::/system.slice:cri-containerd:" + id + "\n",
	} {
		require.True(t, containerCgroupPattern.MatchString(in), in)
	}
	for _, out := range []string{
		"0::/\n", "0::/system.slice/containerd.service\n", "1:memory:/nodelet/pod1-2\n", "0::/nodelet/pod1-2/kata_" + id + "\n",
	} {
		require.False(t, containerCgroupPattern.MatchString(out), out)
	}
}
