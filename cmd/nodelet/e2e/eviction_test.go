package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// memoryPressurePods has a high-priority pod, and a pod that fills memory if /out/allocate exists. The latter has a
// memory request, so that it is admitted under memory pressure.
const memoryPressurePods = `
apiVersion: v1
kind: Pod
metadata: {name: memory-hog}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}, {name: held, emptyDir: {medium: Memory, sizeLimit: 400Mi}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "if [ -e /out/allocate ]; then dd if=/dev/zero of=/held/x bs=1048576 count=150; else rm -f /held/x; fi; sleep 100000"]
    resources: {requests: {memory: 1Mi}}
    volumeMounts: [{name: out, mountPath: /out}, {name: held, mountPath: /held}]
---
apiVersion: v1
kind: Pod
metadata: {name: important}
spec:
  priority: 100
  terminationGracePeriodSeconds: 1
  containers: [{name: main, image: "nodelet.local/busybox:1", command: [sleep, "100000"]}]
`

// storageLimitPods has three pods that each exceed a different ephemeral storage limit, and one that stays within its limits.
const storageLimitPods = `
apiVersion: v1
kind: Pod
metadata: {name: writes}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "dd if=/dev/urandom of=/file bs=1048576 count=6; sleep 100000"]
    resources: {limits: {ephemeral-storage: 4Mi}}
  - {name: other, image: "nodelet.local/busybox:1", command: [sleep, "100000"], resources: {limits: {ephemeral-storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: logs}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "dd if=/dev/urandom bs=1048576 count=3 | hexdump; sleep 100000"]
    resources: {limits: {ephemeral-storage: 2Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: fills}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: scratch, emptyDir: {sizeLimit: 4Mi}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "if [ ! -e /once/done ]; then touch /once/done; dd if=/dev/urandom of=/scratch/file bs=1048576 count=6; fi; sleep 100000"]
    volumeMounts: [{name: scratch, mountPath: /scratch}, {name: once, mountPath: /once}]
---
apiVersion: v1
kind: Pod
metadata: {name: within}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: scratch, emptyDir: {sizeLimit: 8Mi}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "dd if=/dev/urandom of=/scratch/file bs=1048576 count=2; sleep 100000"]
    resources: {limits: {ephemeral-storage: 8Mi}}
    volumeMounts: [{name: scratch, mountPath: /scratch}]
`

// diskHogPod fills the node's disk through an emptyDir on its first run.
const diskHogPod = `
apiVersion: v1
kind: Pod
metadata: {name: disk-hog}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: scratch, emptyDir: {}}, {name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "if [ ! -e /out/filled ]; then touch /out/filled; dd if=/dev/zero of=/scratch/file bs=1048576 count=60; fi; sleep 100000"]
    volumeMounts: [{name: scratch, mountPath: /scratch}, {name: out, mountPath: /out}]
`

func evictedFor(reason string) func(p *corev1.Pod) bool {
	return func(p *corev1.Pod) bool {
		return p.Status.Reason == "Evicted" && strings.Contains(p.Status.Message, reason) && !isReady(p)
	}
}

// TestRealEviction causes real memory and disk pressure, with a limit on the pods' parent cgroup and the root directory
// on a small file system.
func TestRealEviction(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		root := filepath.Join(n.dir, "root")
		require.NoError(t, os.MkdirAll(root, 0o700))
		require.NoError(t, syscall.Mount("tmpfs", root, "tmpfs", 0, "size=100m"))
		t.Cleanup(func() { // before the directory is removed
			n.removeAllPods()
			n.stop()
			require.NoError(t, syscall.Unmount(root, 0))
		})
		var info syscall.Sysinfo_t
		require.NoError(t, syscall.Sysinfo(&info))
		// All pods together get 256Mi.
		reserved := info.Totalram*uint64(info.Unit) - 256*mebibyte
		require.NoError(t, os.WriteFile(n.config(), []byte(fmt.Sprintf(`apiVersion: config.nodelet.dev/v1alpha1
kind: NodeletConfiguration
registryPullQPS: 0
imageGCHighThresholdPercent: 100
enforceNodeAllocatable: [pods]
systemReserved: {memory: "%d"}
evictionHard: {memory.available: 128Mi, nodefs.available: 50%%}
evictionPressureTransitionPeriod: 2s
`, reserved)), 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "allocate"), nil, 0o600))
		n.start()

		n.apply("memory-hog", memoryPressurePods)
		evicted := n.await("memory-hog", "evicted", evictedFor("The node was low on resource: memory. Threshold quantity: 128Mi, available: "))
		if end := evicted.Status.ContainerStatuses[0].State.Terminated; end != nil {
			t.Logf("the memory hog was evicted after %v", end.FinishedAt.Sub(end.StartedAt.Time))
		}
		require.Regexp(t, `"offending_containers": ?"main"`, n.output("events", "memory-hog", "-o", "json"))
		require.Contains(t, n.output("status"), "pressure MemoryPressure: allocatableMemory.available is ")
		require.NoError(t, os.Remove(filepath.Join(n.outDir, "allocate")))
		important := n.awaitReady("important")
		p := n.awaitReady("memory-hog")
		require.Contains(t, n.output("events", "memory-hog"), "Resumed")
		require.Len(t, n.nodeEvents("NodeHasInsufficientMemory"), 1)
		require.Len(t, n.nodeEvents("NodeHasSufficientMemory"), 1)
		require.Equal(t, int32(1), restarts(&p, "main"))

		n.apply("disk-hog", diskHogPod)
		n.await("disk-hog", "evicted", evictedFor("The node was low on resource: ephemeral-storage."))
		p = n.awaitReady("disk-hog")
		require.Contains(t, n.output("events", "disk-hog"), "VolumesEmptied")
		require.Len(t, n.nodeEvents("NodeHasDiskPressure"), 1)
		after := n.pods()["important"]
		require.Equal(t, containerID(&important, "main"), containerID(&after, "main"), "the high-priority pod keeps running")
		require.InDelta(t, 1, n.metricValue(`kubelet_evictions{eviction_signal="nodefs.available"}`), 0)
		require.InDelta(t, 1, n.metricValue(`kubelet_evictions{eviction_signal="allocatableMemory.available"}`), 0)
	})
}

// TestRealStorageLimits: only pods that exceed their ephemeral storage limits are evicted. They return at once, and the
// back-off of a repeated eviction survives an agent restart.
func TestRealStorageLimits(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.configure("")
		n.start()
		text := strings.Replace(storageLimitPods, "volumes: [{name: scratch, emptyDir: {sizeLimit: 4Mi}}]", "volumes: [{name: scratch, emptyDir: {sizeLimit: 4Mi}}, {name: once, hostPath: {path: OUT}}]", 1)
		n.apply("storage-limits", text)
		within := n.awaitReady("within")
		n.eventually("fills restarts", func() bool {
			return strings.Contains(n.output("events", "fills"), "restarts with empty volumes: scratch")
		})
		require.Contains(t, n.output("events", "fills"), `Usage of EmptyDir volume "scratch" exceeds the limit "4Mi".`)
		n.awaitReady("fills")
		n.await("logs", "evicted", evictedFor("Pod ephemeral local storage usage exceeds the total limit of containers 2Mi."))
		n.await("writes", "evicted again", evictedFor(`Container main exceeded its local ephemeral storage limit "4Mi". The pod was evicted before`))
		n.kill()
		n.start()
		n.await("writes", "still evicted", evictedFor("back-off"))
		after := n.pods()["within"]
		require.Equal(t, containerID(&within, "main"), containerID(&after, "main"))
	})
}
