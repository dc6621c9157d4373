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
	"nodelet.dev/nodelet/internal/test/testenv"
)

const grouped = `
apiVersion: v1
kind: Pod
metadata: {name: grouped}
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

// groupRoot is the control group below which the pods of a node are.
func groupRoot(n *node) string {
	return cgroups.DefaultRoot(filepath.Join(n.dir, "root"), "/var/lib/nodelet")
}

// groupFile reads a file of a control group of the machine, with the first version
// of them.
func groupFile(t *testing.T, controller, group, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("/sys/fs/cgroup", controller, group, file))
	require.NoError(t, err)
	return strings.TrimSpace(string(text))
}

// groupsLeft lists the directories of a control group in all hierarchies.
func groupsLeft(t *testing.T, group string) []string {
	t.Helper()
	left, err := filepath.Glob("/sys/fs/cgroup/*" + group)
	require.NoError(t, err)
	return left
}

// groupOf returns the control group of a container's first process.
func groupOf(t *testing.T, c *testenv.Containerd, id, controller string) string {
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

// TestRealCgroups: RES rows through the daemon, on the machine's own files.
func TestRealCgroups(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.configure("podPidsLimit: 64\nruntimeClasses: [{name: fenced, handler: other, overhead: {podFixed: {cpu: 100m, memory: 16Mi}}}]\n")
		n.start()
		n.apply("grouped", grouped)
		p, plain := n.awaitReady("grouped"), n.awaitReady("plain")
		root := groupRoot(n)
		group := root + "/burstable/pod" + string(p.UID)
		other := root + "/besteffort/pod" + string(plain.UID)

		require.Equal(t, "100663296", groupFile(t, "memory", group, "memory.limit_in_bytes"))
		require.Equal(t, "50000", groupFile(t, "cpu", group, "cpu.cfs_quota_us"))
		require.Equal(t, "409", groupFile(t, "cpu", group, "cpu.shares"))
		require.Equal(t, "409", groupFile(t, "cpu", root+"/burstable", "cpu.shares"))
		require.Equal(t, "64", groupFile(t, "pids", group, "pids.max"))
		require.Equal(t, "2", groupFile(t, "cpu", other, "cpu.shares"))
		require.Equal(t, "-1", groupFile(t, "cpu", other, "cpu.cfs_quota_us"))
		for _, name := range []string{"one", "two"} {
			id := containerID(&p, name)
			require.Equal(t, group+"/"+id, groupOf(t, c, id, "memory"))
		}
		require.Equal(t, other, filepath.Dir(groupOf(t, c, containerID(&plain, "one"), "pids")))
		require.Contains(t, n.output("status"), "cgroups  "+root+", version 1, by cgroupfs\n")
		var st agentapi.Status
		require.NoError(t, json.Unmarshal([]byte(n.output("status", "-o", "json")), &st))
		require.Equal(t, int64(110), st.Allocatable.Pods().Value())
		require.Positive(t, st.Allocatable.Memory().Value())
		require.Equal(t, st.Capacity.Memory().Value(), st.Allocatable.Memory().Value(), "nothing is reserved")

		t.Run("a resize", func(t *testing.T) {
			n.apply("grouped", strings.Replace(grouped, "cpu: 200m, memory: 64Mi", "cpu: 700m, memory: 128Mi", 1))
			n.eventually("resized", func() bool {
				return groupFile(t, "memory", group, "memory.limit_in_bytes") == "167772160" && groupFile(t, "cpu", group, "cpu.cfs_quota_us") == "100000"
			})
		})
		t.Run("an agent that comes after", func(t *testing.T) {
			n.kill()
			lost := root + "/burstable/pod00000000-dead"
			require.NoError(t, os.Mkdir(filepath.Join("/sys/fs/cgroup/memory", lost), 0o755))
			n.start()
			n.eventually("what belongs to nobody is gone", func() bool { return len(groupsLeft(t, lost)) == 0 })
			ctr(t, c, "task", "kill", "-s", "SIGKILL", containerID(&p, "one"))
			after := n.await("grouped", "restarted", func(p *corev1.Pod) bool { return restarts(p, "one") == 1 && isReady(p) })
			id := containerID(&after, "one")
			require.Equal(t, group+"/"+id, groupOf(t, c, id, "memory"))
			require.Equal(t, "409", groupFile(t, "cpu", root+"/burstable", "cpu.shares"))
		})
		t.Run("resources of the pod as a whole", func(t *testing.T) { wholePod(t, c, n) })
		t.Run("a runtime class", func(t *testing.T) {
			n.apply("fenced", strings.NewReplacer("name: whole", "name: fenced", "spec:", "spec:\n  runtimeClassName: fenced").Replace(whole))
			p := n.awaitReady("fenced")
			group := root + "/burstable/pod" + string(p.UID)
			require.Equal(t, "83886080", groupFile(t, "memory", group, "memory.limit_in_bytes"), "the pod's and what its class takes")
			require.Equal(t, "60000", groupFile(t, "cpu", group, "cpu.cfs_quota_us"))
			list := criSandboxes(t, c)
			i := slices.IndexFunc(list, func(b *runtimeapi.PodSandbox) bool { return b.GetMetadata().GetUid() == string(p.UID) })
			require.Equal(t, "other", list[i].GetRuntimeHandler())
			n.remove("fenced")
			n.awaitGone("fenced")
		})
		t.Run("the end", func(t *testing.T) {
			n.remove("grouped")
			n.awaitGone("grouped")
			n.awaitGone("plain")
			n.remove("whole")
			n.awaitGone("whole")
			require.Empty(t, groupsLeft(t, group))
			require.Empty(t, groupsLeft(t, other))
			n.stop()
			require.Empty(t, groupsLeft(t, root))
		})
	})
}

const whole = `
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

// wholePod: a pod has resources that its containers share, and others while they run
// on.
func wholePod(t *testing.T, c *testenv.Containerd, n *node) {
	t.Helper()
	n.apply("whole", whole)
	p := n.awaitReady("whole")
	group := groupRoot(n) + "/burstable/pod" + string(p.UID)
	has := func() string {
		return groupFile(t, "memory", group, "memory.limit_in_bytes") + " " + groupFile(t, "cpu", group, "cpu.cfs_quota_us") + " " + groupFile(t, "cpu", group, "cpu.shares")
	}
	require.Equal(t, corev1.PodQOSBurstable, p.Status.QOSClass)
	require.Equal(t, "67108864 50000 102", has())
	require.Equal(t, "64Mi", p.Status.Resources.Limits.Memory().String())

	n.apply("whole", strings.NewReplacer("cpu: 500m, memory: 64Mi", "cpu: 700m, memory: 128Mi").Replace(whole))
	resized := func(memory string) func(p *corev1.Pod) bool {
		return func(p *corev1.Pod) bool {
			return p.Status.Resources != nil && p.Status.Resources.Limits.Memory().String() == memory
		}
	}
	after := n.await("whole", "grown", resized("128Mi"))
	require.Equal(t, "134217728 70000 102", has())
	require.Equal(t, containerID(&p, "one"), containerID(&after, "one"))

	// What is in use cannot be taken away, and is tried again. It survives the agent.
	ctr(t, c, "task", "exec", "--exec-id", "fill", containerID(&p, "one"), "dd", "if=/dev/zero", "of=/dev/shm/held", "bs=1048576", "count=48")
	n.apply("whole", strings.NewReplacer("memory: 64Mi", "memory: 32Mi").Replace(whole))
	n.await("whole", "refused", func(p *corev1.Pod) bool {
		return strings.Contains(p.Status.Message, "cannot lower the memory limit of container one of pod default/whole to 32Mi")
	})
	n.kill()
	n.start()
	n.awaitReady("whole")
	ctr(t, c, "task", "exec", "--exec-id", "free", containerID(&p, "one"), "rm", "/dev/shm/held")
	after = n.await("whole", "shrunk", resized("32Mi"))
	require.Equal(t, "33554432 50000 102", has())
	require.Equal(t, containerID(&p, "one"), containerID(&after, "one"))
	require.Zero(t, restarts(&after, "one")+restarts(&after, "two"))
}

// criSandboxes asks the runtime itself.
func criSandboxes(t *testing.T, c *testenv.Containerd) []*runtimeapi.PodSandbox {
	t.Helper()
	conn, err := grpc.NewClient(c.Endpoint(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	list, err := runtimeapi.NewRuntimeServiceClient(conn).ListPodSandbox(t.Context(), &runtimeapi.ListPodSandboxRequest{})
	require.NoError(t, err)
	return list.GetItems()
}
