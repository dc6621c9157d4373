package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// withNewBootID wraps a command so that it sees a different boot ID, as after a reboot.
func withNewBootID(t *testing.T, cmd *exec.Cmd) *exec.Cmd {
	t.Helper()
	return withBootID(t, cmd, 5)
}

// withBootID is withNewBootID for one of several numbered boots.
func withBootID(t *testing.T, cmd *exec.Cmd, boot int) *exec.Cmd {
	t.Helper()
	id := filepath.Join(t.TempDir(), "boot_id")
	require.NoError(t, os.WriteFile(id, fmt.Appendf(nil, "11111111-2222-3333-4444-%012d\n", boot), 0o600))
	// Only this command sees the mount, and it keeps its process ID.
	const script = `mount --make-private /proc && mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"`
	wrapped := exec.Command("unshare", append([]string{"--mount", "--propagation", "unchanged", "sh", "-c", script, id, cmd.Path}, cmd.Args[1:]...)...)
	wrapped.Env = cmd.Env
	return wrapped
}

// simulatePowerLoss kills the agent, the runtime and all containers, including those that are just starting.
func simulatePowerLoss(t *testing.T, n *node, c *testenv.Containerd) {
	t.Helper()
	killAll := func(what string, list func() []int) {
		n.eventually(what+" are killed", func() bool {
			pids := list()
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGKILL) // the process may have exited
			}
			return len(pids) == 0
		})
	}
	n.kill()
	require.NoError(t, c.Kill9(t.Context()))
	// The shims come first, so that they record no exit status.
	killAll("the shims", func() []int { return slices.Collect(maps.Values(shims(t, c.Address()))) })
	killAll("the containers", func() []int { return testenv.ProcessesIn(n.cgroupRoot()) })
}

// TestRealPowerFailure kills all processes and truncates the CNI result cache, as a power failure does. The runtime
// then cannot tear down the pod networks, but every pod must restart.
func TestRealPowerFailure(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("job", jobPod)
		n.await("job", "succeeded", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		jobRan := n.podOutput("job")
		names := []string{"a", "b", "c"}
		for _, name := range names {
			n.apply(name, strings.ReplaceAll(workerPod, "worker", name))
		}
		for _, name := range names {
			n.awaitReady(name)
		}
		var cached []string
		for _, name := range names {
			files, err := filepath.Glob(filepath.Join(gc.CNIDir, "results", "*-"+sandboxOf(t, c, name)+"-*"))
			require.NoError(t, err)
			require.NotEmpty(t, files)
			cached = append(cached, files...)
		}

		simulatePowerLoss(t, n, c)
		for _, file := range cached {
			require.NoError(t, os.Truncate(file, 0))
		}
		require.NoError(t, c.Restart(t.Context()))
		n.wrapCommand = withNewBootID
		n.start()
		for _, name := range names {
			p := n.await(name, "restarted", func(p *corev1.Pod) bool { return isReady(p) && restarts(p, "main") == 1 })
			require.EqualValues(t, 1, restarts(&p, "helper"))
		}
		require.Equal(t, jobRan, n.podOutput("job"), "a completed job does not run again")
		for _, file := range cached {
			require.NoFileExists(t, file)
		}
		events := n.events()
		require.Equal(t, 1, strings.Count(events, " NetworkStateCleared "), events)
		require.NotContains(t, events, "unexpected end of JSON")
	})
}
