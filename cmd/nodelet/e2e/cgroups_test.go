package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const cgroupPods = `
apiVersion: v1
kind: Pod
metadata: {name: limited}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: one
    image: nodelet.local/busybox:1
    command: [sleep, "100000"]
    resources: {requests: {cpu: 100m, memory: 16Mi}, limits: {cpu: 200m, memory: 64Mi}}
  - name: two
    image: nodelet.local/busybox:1
    command: [sleep, "100000"]
    resources: {limits: {cpu: 300m, memory: 32Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: plain}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: one, image: "nodelet.local/busybox:1", command: [sleep, "100000"]}
`

// cgroupRoot returns the parent cgroup of the node's pods.
func cgroupRoot(n *node) string {
	return cgroups.DefaultRoot(filepath.Join(n.dir, "root"), "/var/lib/nodelet")
}

// readCgroupFile reads a cgroup v1 file on the host.
func readCgroupFile(t *testing.T, controller, group, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("/sys/fs/cgroup", controller, group, file))
	require.NoError(t, err)
	return strings.TrimSpace(string(text))
}

// cgroupDirs lists a cgroup's directories in all hierarchies.
func cgroupDirs(t *testing.T, group string) []string {
	t.Helper()
	left, err := filepath.Glob("/sys/fs/cgroup/*" + group)
	require.NoError(t, err)
	return left
}

// cgroupOf returns the cgroup of a container's init process.
func cgroupOf(t *testing.T, c *testenv.Containerd, id, controller string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("/proc", pidOf(t, c, id), "cgroup"))
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); len(f) == 3 && f[1] == controller {
			return f[2]
		}
	}
	return ""
}

// TestRealCgroups checks the QoS and pod cgroups in the host's cgroup file system.
func TestRealCgroups(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.configure("podPidsLimit: 64\nruntimeClasses: [{name: overhead, handler: other, overhead: {podFixed: {cpu: 100m, memory: 16Mi}}}]\n")
		n.start()
		n.apply("limited", cgroupPods)
		p, plain := n.awaitReady("limited"), n.awaitReady("plain")
		root := cgroupRoot(n)
		group := root + "/burstable/pod" + string(p.UID)
		other := root + "/besteffort/pod" + string(plain.UID)

		require.Equal(t, "100663296", readCgroupFile(t, "memory", group, "memory.limit_in_bytes"))
		require.Equal(t, "50000", readCgroupFile(t, "cpu", group, "cpu.cfs_quota_us"))
		require.Equal(t, "409", readCgroupFile(t, "cpu", group, "cpu.shares"))
		require.Equal(t, "409", readCgroupFile(t, "cpu", root+"/burstable", "cpu.shares"))
		require.Equal(t, "64", readCgroupFile(t, "pids", group, "pids.max"))
		require.Equal(t, "2", readCgroupFile(t, "cpu", other, "cpu.shares"))
		require.Equal(t, "-1", readCgroupFile(t, "cpu", other, "cpu.cfs_quota_us"))
		for _, name := range []string{"one", "two"} {
			id := containerID(&p, name)
			require.Equal(t, group+"/"+id, cgroupOf(t, c, id, "memory"))
		}
		require.Equal(t, other, filepath.Dir(cgroupOf(t, c, containerID(&plain, "one"), "pids")))
		require.Contains(t, n.output("status"), "cgroups  "+root+", version 1, driver cgroupfs\n")
		var st agentapi.Status
		require.NoError(t, json.Unmarshal([]byte(n.output("status", "-o", "json")), &st))
		require.Equal(t, int64(110), st.Allocatable.Pods().Value())
		require.Positive(t, st.Allocatable.Memory().Value())
		require.Equal(t, st.Capacity.Memory().Value(), st.Allocatable.Memory().Value(), "nothing is reserved")

		t.Run("resize", func(t *testing.T) {
			n.apply("limited", strings.Replace(cgroupPods, "cpu: 200m, memory: 64Mi", "cpu: 700m, memory: 128Mi", 1))
			n.eventually("resized", func() bool {
				return readCgroupFile(t, "memory", group, "memory.limit_in_bytes") == "167772160" && readCgroupFile(t, "cpu", group, "cpu.cfs_quota_us") == "100000"
			})
		})
		t.Run("agent restart", func(t *testing.T) {
			n.kill()
			orphan := root + "/burstable/pod00000000-dead"
			require.NoError(t, os.Mkdir(filepath.Join("/sys/fs/cgroup/memory", orphan), 0o755))
			n.start()
			n.eventually("the orphaned cgroup is removed", func() bool { return len(cgroupDirs(t, orphan)) == 0 })
			ctr(t, c, "task", "kill", "-s", "SIGKILL", containerID(&p, "one"))
			after := n.await("limited", "restarted", func(p *corev1.Pod) bool { return restarts(p, "one") == 1 && isReady(p) })
			id := containerID(&after, "one")
			require.Equal(t, group+"/"+id, cgroupOf(t, c, id, "memory"))
			require.Equal(t, "409", readCgroupFile(t, "cpu", root+"/burstable", "cpu.shares"))
		})
		t.Run("pod-level resources", func(t *testing.T) { testPodLevelResources(t, c, n) })
		t.Run("runtime class overhead", func(t *testing.T) {
			n.apply("overhead", strings.NewReplacer("name: whole", "name: overhead", "spec:", "spec:\n  runtimeClassName: overhead").Replace(podWithPodResources))
			p := n.awaitReady("overhead")
			group := root + "/burstable/pod" + string(p.UID)
			require.Equal(t, "83886080", readCgroupFile(t, "memory", group, "memory.limit_in_bytes"), "the pod limit plus the overhead")
			require.Equal(t, "60000", readCgroupFile(t, "cpu", group, "cpu.cfs_quota_us"))
			list := criSandboxes(t, c)
			i := slices.IndexFunc(list, func(b *runtimeapi.PodSandbox) bool { return b.GetMetadata().GetUid() == string(p.UID) })
			require.Equal(t, "other", list[i].GetRuntimeHandler())
			n.remove("overhead")
			n.awaitGone("overhead")
		})
		t.Run("cleanup", func(t *testing.T) {
			n.remove("limited")
			n.awaitGone("limited")
			n.awaitGone("plain")
			n.remove("whole")
			n.awaitGone("whole")
			require.Empty(t, cgroupDirs(t, group))
			require.Empty(t, cgroupDirs(t, other))
			n.stop()
			require.Empty(t, cgroupDirs(t, root))
		})
	})
}

const podWithPodResources = `
apiVersion: v1
kind: Pod
metadata: {name: whole}
spec:
  terminationGracePeriodSeconds: 1
  resources: {requests: {cpu: 100m, memory: 16Mi}, limits: {cpu: 500m, memory: 64Mi}}
  containers:
  - {name: one, image: "nodelet.local/busybox:1", command: [sleep, "100000"]}
  - {name: two, image: "nodelet.local/busybox:1", command: [sleep, "100000"]}
`

// testPodLevelResources checks that pod-level resources are enforced, and resized without a restart.
func testPodLevelResources(t *testing.T, c *testenv.Containerd, n *node) {
	t.Helper()
	n.apply("whole", podWithPodResources)
	p := n.awaitReady("whole")
	group := cgroupRoot(n) + "/burstable/pod" + string(p.UID)
	limits := func() string {
		return readCgroupFile(t, "memory", group, "memory.limit_in_bytes") + " " + readCgroupFile(t, "cpu", group, "cpu.cfs_quota_us") + " " + readCgroupFile(t, "cpu", group, "cpu.shares")
	}
	require.Equal(t, corev1.PodQOSBurstable, p.Status.QOSClass)
	require.Equal(t, "67108864 50000 102", limits())
	require.Equal(t, "64Mi", p.Status.Resources.Limits.Memory().String())

	n.apply("whole", strings.NewReplacer("cpu: 500m, memory: 64Mi", "cpu: 700m, memory: 128Mi").Replace(podWithPodResources))
	resized := func(memory string) func(p *corev1.Pod) bool {
		return func(p *corev1.Pod) bool {
			return p.Status.Resources != nil && p.Status.Resources.Limits.Memory().String() == memory
		}
	}
	after := n.await("whole", "limit raised", resized("128Mi"))
	require.Equal(t, "134217728 70000 102", limits())
	require.Equal(t, containerID(&p, "one"), containerID(&after, "one"))

	// A limit below the current usage is rejected and retried, also after an agent restart.
	ctr(t, c, "task", "exec", "--exec-id", "fill", containerID(&p, "one"), "dd", "if=/dev/zero", "of=/dev/shm/held", "bs=1048576", "count=48")
	n.apply("whole", strings.NewReplacer("memory: 64Mi", "memory: 32Mi").Replace(podWithPodResources))
	n.await("whole", "resize rejected", func(p *corev1.Pod) bool {
		return strings.Contains(p.Status.Message, "cannot lower the memory limit of container one of pod default/whole to 32Mi")
	})
	n.kill()
	n.start()
	n.awaitReady("whole")
	ctr(t, c, "task", "exec", "--exec-id", "free", containerID(&p, "one"), "rm", "/dev/shm/held")
	after = n.await("whole", "limit lowered", resized("32Mi"))
	require.Equal(t, "33554432 50000 102", limits())
	require.Equal(t, containerID(&p, "one"), containerID(&after, "one"))
	require.Zero(t, restarts(&after, "one")+restarts(&after, "two"))
}

// criSandboxes lists the sandboxes directly from the runtime.
func criSandboxes(t *testing.T, c *testenv.Containerd) []*runtimeapi.PodSandbox {
	t.Helper()
	conn, err := grpc.NewClient(c.Endpoint(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	list, err := runtimeapi.NewRuntimeServiceClient(conn).ListPodSandbox(t.Context(), &runtimeapi.ListPodSandboxRequest{})
	require.NoError(t, err)
	return list.GetItems()
}
