package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// resizablePod returns a pod with two containers that have equal resources. The second restarts when its memory changes.
func resizablePod(cpuRequest, cpuLimit, memory string) string {
	resources := fmt.Sprintf("{requests: {cpu: %s, memory: 16Mi}, limits: {cpu: %s, memory: %s}}", cpuRequest, cpuLimit, memory)
	return `
apiVersion: v1
kind: Pod
metadata: {name: elastic}
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: plain
    image: nodelet.local/busybox:1
    command: [sleep, "100000"]
    resources: ` + resources + `
  - name: eager
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; sleep 100000 & wait"]
    resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}, {resourceName: memory, restartPolicy: RestartContainer}]
    resources: ` + resources + "\n"
}

// pidOf returns the PID of a container's init process.
func pidOf(t *testing.T, c *testenv.Containerd, id string) string {
	t.Helper()
	for line := range strings.Lines(ctr(t, c, "task", "ls")) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == id {
			return f[1]
		}
	}
	return ""
}

// cgroupLimits returns the memory limit, CPU quota and CPU shares from a container's own cgroup mount.
func cgroupLimits(t *testing.T, c *testenv.Containerd, id string) string {
	t.Helper()
	pid := pidOf(t, c, id)
	var got []string
	for _, file := range []string{"memory/memory.limit_in_bytes", "cpu/cpu.cfs_quota_us", "cpu/cpu.shares"} {
		text, err := os.ReadFile(filepath.Join("/proc", pid, "root/sys/fs/cgroup", file))
		require.NoError(t, err)
		got = append(got, strings.TrimSpace(string(text)))
	}
	return strings.Join(got, " ")
}

// hasResources reports whether both container statuses show the resources, with no resize pending or in progress.
func hasResources(p *corev1.Pod, want string) bool {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodResizeInProgress || c.Type == corev1.PodResizePending {
			return false
		}
	}
	for _, s := range p.Status.ContainerStatuses {
		if s.Resources == nil || s.State.Running == nil || pod.ResourcesOf(s.Resources).String() != want {
			return false
		}
	}
	return len(p.Status.ContainerStatuses) == 2
}

// TestRealResize resizes containers in place, and checks their cgroup files.
func TestRealResize(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("elastic", resizablePod("100m", "200m", "64Mi"))
		p := n.awaitReady("elastic")
		plain, eager := containerID(&p, "plain"), containerID(&p, "eager")
		require.Equal(t, "67108864 20000 102", cgroupLimits(t, c, plain))

		t.Run("CPU of running containers", func(t *testing.T) {
			n.apply("elastic", resizablePod("150m", "300m", "64Mi"))
			after := n.await("elastic", "resized", func(p *corev1.Pod) bool { return hasResources(p, "cpu=150m/300m memory=16Mi/64Mi") })
			require.Equal(t, "67108864 30000 153", cgroupLimits(t, c, plain))
			require.Equal(t, "67108864 30000 153", cgroupLimits(t, c, eager))
			require.Equal(t, []string{plain, eager}, []string{containerID(&after, "plain"), containerID(&after, "eager")})
			require.Equal(t, []any{p.UID, p.Status.PodIP}, []any{after.UID, after.Status.PodIP})
			require.Zero(t, restarts(&after, "plain")+restarts(&after, "eager"))
			require.Contains(t, n.events(), "default/elastic ResizeCompleted")
		})
		t.Run("memory with the RestartContainer policy", func(t *testing.T) {
			n.apply("elastic", resizablePod("150m", "300m", "128Mi"))
			after := n.await("elastic", "resized", func(p *corev1.Pod) bool { return hasResources(p, "cpu=150m/300m memory=16Mi/128Mi") })
			require.Equal(t, "134217728 30000 153", cgroupLimits(t, c, plain))
			require.Equal(t, plain, containerID(&after, "plain"))
			require.NotEqual(t, eager, containerID(&after, "eager"))
			eager = containerID(&after, "eager")
			require.Equal(t, "134217728 30000 153", cgroupLimits(t, c, eager))
			require.Equal(t, []int32{0, 1}, []int32{restarts(&after, "plain"), restarts(&after, "eager")})
			require.Equal(t, p.Status.PodIP, after.Status.PodIP)
			require.Contains(t, n.events(), "Container eager resize requires restart")
		})
		t.Run("infeasible resize and revert", func(t *testing.T) {
			n.apply("elastic", resizablePod("9000", "9000", "128Mi"))
			pending := n.await("elastic", "refused", func(p *corev1.Pod) bool {
				return strings.HasPrefix(p.Status.Message, "the resize is infeasible: The node is too small: cpu: requested 18k, the node has")
			})
			require.Equal(t, corev1.PodRunning, pending.Status.Phase)
			require.True(t, isReady(&pending))
			require.Equal(t, "9k", pending.Spec.Containers[0].Resources.Limits.Cpu().String())
			require.Contains(t, n.events(), "default/elastic ResizeInfeasible")
			require.Contains(t, n.output("status"), "the resize is infeasible")
			require.Equal(t, "134217728 30000 153", cgroupLimits(t, c, plain))
			n.kill()
			n.start()
			n.apply("elastic", resizablePod("150m", "300m", "128Mi"))
			after := n.await("elastic", "reverted", func(p *corev1.Pod) bool {
				return hasResources(p, "cpu=150m/300m memory=16Mi/128Mi") && p.Status.Message == ""
			})
			require.Equal(t, []string{plain, eager}, []string{containerID(&after, "plain"), containerID(&after, "eager")})
		})
		t.Run("less memory than is in use", func(t *testing.T) {
			ctr(t, c, "task", "exec", "--exec-id", "fill", plain, "dd", "if=/dev/zero", "of=/dev/shm/held", "bs=1048576", "count=48")
			n.apply("elastic", resizablePod("150m", "300m", "32Mi"))
			n.await("elastic", "refused", func(p *corev1.Pod) bool {
				return strings.Contains(p.Status.Message, "cannot lower the memory limit of container plain of pod default/elastic to 32Mi: memory limit (33554432) below current usage ")
			})
			require.Equal(t, "134217728 30000 153", cgroupLimits(t, c, plain))
			ctr(t, c, "task", "exec", "--exec-id", "free", plain, "rm", "/dev/shm/held")
			after := n.await("elastic", "resized", func(p *corev1.Pod) bool { return hasResources(p, "cpu=150m/300m memory=16Mi/32Mi") })
			require.Equal(t, "33554432 30000 153", cgroupLimits(t, c, plain))
			require.Equal(t, plain, containerID(&after, "plain"))
		})
	})
}

// TestRealResizeKilled kills the agent before and after each call of a resize. The restarted agent completes the
// resize, and restarts only what the resize policy requires (INV-19).
func TestRealResizeKilled(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n, proxy := newProxiedNode(t, bin, c)
		n.start()
		n.apply("elastic", resizablePod("100m", "200m", "64Mi"))
		p := n.awaitReady("elastic")
		plain := containerID(&p, "plain")
		steps := []struct{ cpuRequest, cpuLimit, memory, shown, limits string }{
			{"150m", "300m", "128Mi", "cpu=150m/300m memory=16Mi/128Mi", "134217728 30000 153"},
			{"100m", "200m", "64Mi", "cpu=100m/200m memory=16Mi/64Mi", "67108864 20000 102"},
		}
		edits := int32(0)
		for _, stage := range []testenv.Stage{testenv.Before, testenv.After} {
			for at := 1; ; at++ {
				to := steps[edits%2]
				edits++
				k := &killer{n: n, stage: stage, at: at}
				proxy.Hook(k.hook)
				n.apply("elastic", resizablePod(to.cpuRequest, to.cpuLimit, to.memory))
				n.eventually("resized", func() bool {
					if !n.running() {
						n.start()
					}
					p := n.pods()["elastic"]
					return hasResources(&p, to.shown)
				})
				after := n.pods()["elastic"]
				require.Equal(t, plain, containerID(&after, "plain"), "%s", k.killPoint())
				require.Zero(t, restarts(&after, "plain"))
				require.Equal(t, edits, restarts(&after, "eager"), "once for each edit: %s", k.killPoint())
				require.Equal(t, to.limits, cgroupLimits(t, c, plain))
				require.Equal(t, to.limits, cgroupLimits(t, c, containerID(&after, "eager")))
				if k.killPoint() == "" {
					require.Greater(t, at, 3, "a resize takes some calls")
					break
				}
				t.Logf("killed %s", k.killPoint())
			}
		}
		proxy.Hook(func(string, testenv.Stage) error { return nil })
		n.remove("elastic")
		n.awaitGone("elastic")
	})
}
