package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// shims returns the PIDs of a containerd's shims by sandbox ID.
func shims(t *testing.T, address string) map[string]int {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	require.NoError(t, err)
	found := map[string]int{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		args := strings.Split(string(text), "\x00")
		at, id := slices.Index(args, "-address")+1, slices.Index(args, "-id")+1
		if err != nil || !strings.Contains(args[0], "containerd-shim") || at == 0 || id == 0 || args[at] != address {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		require.NoError(t, err)
		found[args[id]] = pid
	}
	return found
}

// TestRealStuckShim: a pod with a frozen shim can be deleted, with or without running containers, and does not block
// other pods.
func TestRealStuckShim(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.configure("runtimeRequestTimeout: 5s\n")
		n.start()
		quick := strings.Replace(workerPod, "terminationGracePeriodSeconds: 30", "terminationGracePeriodSeconds: 2", 1)
		n.apply("worker", quick)
		n.apply("idle", "apiVersion: v1\nkind: Pod\nmetadata: {name: idle}\nspec: {containers: [{name: c, image: \"127.0.0.1:1/none:1\"}]}\n")
		n.awaitReady("worker")
		n.eventually("the idle pod has a sandbox", func() bool { return len(sandboxesOf(t, c, "idle")) == 1 })
		for _, name := range []string{"worker", "idle"} {
			shim := shims(t, c.Address())[sandboxOf(t, c, name)]
			require.NotZero(t, shim)
			require.NoError(t, unix.Kill(shim, unix.SIGSTOP))
			t.Cleanup(func() { _ = unix.Kill(shim, unix.SIGCONT) }) // only needed if the test failed
			n.remove(name)
		}
		n.apply("other", strings.ReplaceAll(quick, "worker", "other"))
		n.awaitReady("other")
		require.NotEmpty(t, n.pods()["worker"].Name, "the new pod started while the stuck one was still terminating")
		n.awaitGone("worker")
		n.awaitGone("idle")
		require.True(t, n.isReady("other"))
	})
}

// TestRealRuntimeKilledDuringStartAndStop kills the runtime during pod startup and termination, a little later in each round. All
// pods still start and terminate, and no shim leaks.
func TestRealRuntimeKilledDuringStartAndStop(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		names := []string{"a", "b", "c"}
		interrupt := func(after time.Duration) {
			time.Sleep(after)
			require.NoError(t, c.Kill9(t.Context()))
			time.Sleep(after)
			require.NoError(t, c.Restart(t.Context()))
		}
		for round := range 5 {
			later := time.Duration(round) * 100 * time.Millisecond
			for _, name := range names {
				n.apply(name, strings.ReplaceAll(workerPod, "worker", name))
			}
			interrupt(later)
			for _, name := range names {
				n.awaitReady(name)
			}
			for _, name := range names {
				n.remove(name)
			}
			interrupt(later)
			for _, name := range names {
				n.awaitGone(name)
			}
			n.eventually("no shim is left over", func() bool { return len(shims(t, c.Address())) == 0 })
		}
	})
}

// TestRealKilledShim: a container that dies with its shim restarts, and its last state and an event report the cause.
func TestRealKilledShim(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("worker", workerPod)
		n.apply("other", strings.ReplaceAll(workerPod, "worker", "other"))
		n.awaitReady("worker")
		n.awaitReady("other")
		shim := shims(t, c.Address())[sandboxOf(t, c, "worker")]
		require.NotZero(t, shim)
		require.NoError(t, unix.Kill(shim, unix.SIGKILL))
		p := n.await("worker", "runs again", func(p *corev1.Pod) bool { return isReady(p) && p.Status.ContainerStatuses[0].RestartCount > 0 })
		const why = "The containerd shim of the pod was killed or crashed, and the container exited with it; its exit code is not known"
		last := p.Status.ContainerStatuses[0].LastTerminationState.Terminated
		require.Equal(t, "ContainerStatusUnknown", last.Reason)
		require.Equal(t, why, last.Message)
		require.Contains(t, n.events(), why)
	})
}
