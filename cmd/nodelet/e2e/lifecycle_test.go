package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/logs/kept"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// workerPod has containers that log each start and stop.
const workerPod = `
apiVersion: v1
kind: Pod
metadata: {name: worker, labels: {tier: back}}
spec:
  terminationGracePeriodSeconds: 30
  volumes: [{name: out, hostPath: {path: OUT}}]
  initContainers:
  - name: prepare
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo prepare >> /out/worker"]
    volumeMounts: [{name: out, mountPath: /out}]
  - name: helper
    restartPolicy: Always
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'echo helper-ended >> /out/worker; exit 0' TERM; echo helper >> /out/worker; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'echo main-ended >> /out/worker; exit 0' TERM; echo main >> /out/worker; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
`

const jobPod = `
apiVersion: v1
kind: Pod
metadata: {name: job}
spec:
  restartPolicy: Never
  volumes: [{name: out, hostPath: {path: OUT}}]
  initContainers:
  - name: prepare
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo prepare >> /out/job"]
    volumeMounts: [{name: out, mountPath: /out}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo main >> /out/job"]
    volumeMounts: [{name: out, mountPath: /out}]
`

// forEachRuntime runs a test on each containerd version, in parallel with other tests.
func forEachRuntime(t *testing.T, test func(t *testing.T, c *testenv.Containerd, bin string)) {
	t.Helper()
	t.Parallel() // most tests are mostly idle
	forEachRuntimeExclusive(t, test)
}

// forEachRuntimeExclusive runs a CPU-heavy test on each containerd version, without other tests in parallel.
func forEachRuntimeExclusive(t *testing.T, test func(t *testing.T, c *testenv.Containerd, bin string)) {
	t.Helper()
	bin := binary(t)
	for _, f := range testenv.Flavors(t) {
		t.Run(string(f), func(t *testing.T) {
			t.Parallel()
			test(t, testenv.ForTest(t, f), bin)
		})
	}
}

// TestRealSmokeLifecycle creates, edits and deletes pods, with container and agent restarts in between.
func TestRealSmokeLifecycle(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("worker", workerPod)
		n.apply("job", jobPod)
		p := n.awaitReady("worker")
		n.awaitOutputLines("worker", "prepare", "helper", "main") // INV-8: in order, each once
		require.NotEmpty(t, p.Status.PodIP)
		require.Equal(t, corev1.PodQOSBestEffort, p.Status.QOSClass)
		done := n.await("job", "succeeded", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		require.Equal(t, []string{"prepare", "main"}, n.podOutput("job"))

		t.Run("only the killed container restarts", func(t *testing.T) {
			ctr(t, c, "task", "kill", "-s", "SIGKILL", containerID(&p, "main"))
			p2 := n.await("worker", "main restarted", func(p *corev1.Pod) bool { return restarts(p, "main") == 1 && isReady(p) })
			require.Equal(t, containerID(&p, "helper"), containerID(&p2, "helper"), "INV-8: the sidecar keeps running")
			require.Equal(t, p.Status.PodIP, p2.Status.PodIP)
			require.NotNil(t, p2.Status.ContainerStatuses[0].LastTerminationState.Terminated)
			require.EqualValues(t, 137, p2.Status.ContainerStatuses[0].LastTerminationState.Terminated.ExitCode)
			p = p2
		})
		t.Run("an agent restart changes nothing", func(t *testing.T) {
			n.kill()
			n.start()
			p2 := n.awaitReady("worker")
			require.Equal(t, p.UID, p2.UID)
			require.Equal(t, containerID(&p, "main"), containerID(&p2, "main"))
			require.EqualValues(t, 1, restarts(&p2, "main"))
			require.True(t, p.Status.StartTime.Equal(p2.Status.StartTime), "startTime survives")
			j := n.pods()["job"]
			require.Equal(t, corev1.PodSucceeded, j.Status.Phase)
			require.Equal(t, done.UID, j.UID)
			require.Equal(t, []string{"prepare", "main"}, n.podOutput("job"), "INV-7: finished work is not run again")
		})
		t.Run("pods are adopted after the state file is lost", func(t *testing.T) {
			n.stop()
			require.NoError(t, os.Remove(filepath.Join(n.dir, "root", "state.db")))
			n.start()
			p2 := n.awaitReady("worker")
			require.Equal(t, p.UID, p2.UID, "adopted")
			require.Equal(t, containerID(&p, "main"), containerID(&p2, "main"))
			require.EqualValues(t, 1, restarts(&p2, "main"), "the restart count is recovered from the runtime")
			n.await("job", "still succeeded", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
			require.Equal(t, []string{"prepare", "main"}, n.podOutput("job"))
		})
		t.Run("a label is applied in place", func(t *testing.T) {
			n.apply("worker", strings.Replace(workerPod, "tier: back", "tier: front", 1))
			p2 := n.await("worker", "relabelled", func(p *corev1.Pod) bool { return p.Labels["tier"] == "front" })
			require.Equal(t, p.UID, p2.UID)
			require.Equal(t, containerID(&p, "main"), containerID(&p2, "main"))
		})
		t.Run("a broken manifest disturbs nothing", func(t *testing.T) {
			n.apply("worker", "apiVersion: v1\nkind: Pod\nmetadata: {name: worker}\nspec: {containers: [{name: main, imagee: x}]}\n")
			n.eventually("the problem is shown", func() bool { return strings.Contains(n.output("status"), "imagee") })
			p2 := n.awaitReady("worker")
			require.Equal(t, containerID(&p, "main"), containerID(&p2, "main"), "INV-25: the last valid manifest stays in effect")
		})
		t.Run("a changed command replaces the pod without overlap", func(t *testing.T) {
			n.apply("worker", strings.Replace(workerPod, "echo main >>", "echo main2 >>", 1))
			p2 := n.await("worker", "replaced", func(p2 *corev1.Pod) bool { return p2.UID != p.UID && isReady(p2) })
			require.NotEqual(t, p.UID, p2.UID)
			n.eventually("main2 has run", func() bool { return slices.Contains(n.podOutput("worker"), "main2") })
			ran := n.podOutput("worker")
			require.Equal(t, []string{"main-ended", "helper-ended", "prepare", "helper", "main2"}, ran[len(ran)-5:],
				"INV-4, INV-9: the old pod terminates first, and its sidecar last")
		})
		t.Run("a deleted manifest leaves only its kept logs", func(t *testing.T) {
			n.remove("worker")
			n.remove("job")
			n.awaitGone("worker")
			n.awaitGone("job")
			pods, err := os.ReadDir(filepath.Join(n.dir, "root/pods"))
			require.NoError(t, err)
			require.Empty(t, pods)
			logs, err := filepath.Glob(filepath.Join(n.dir, "logs", "*"))
			require.NoError(t, err)
			require.Equal(t, []string{filepath.Join(n.dir, "logs", kept.Dir)}, logs)
			left := strings.TrimSpace(ctr(t, c, "containers", "ls"))
			require.NotContains(t, left, "\n", "ctr lists no container")
		})
	})
}

// TestRealSmokeImageSwap checks that an in-place image update (swap) pulls first and restarts only the changed container.
func TestRealSmokeImageSwap(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, registry.Close()) })
		for _, v := range []string{"1", "2"} {
			image, err := testenv.Busybox(t.Context(), v)
			require.NoError(t, err)
			_, err = registry.Push(t.Context(), "app:"+v, image)
			require.NoError(t, err)
		}
		manifest := func(tag string) string {
			return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: swap}
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  containers:
  - {name: app, image: "%s/app:%s", command: [sleep, infinity]}
  - {name: other, image: "nodelet.local/busybox:1", command: [sleep, infinity]}
`, registry.Address(), tag)
		}
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("swap", manifest("1"))
		p := n.awaitReady("swap")

		n.apply("swap", manifest("missing"))
		n.eventually("an event reports the failed pull", func() bool {
			var events corev1.EventList
			require.NoError(t, n.get("/events", &events))
			for _, e := range events.Items {
				if e.Reason == "Failed" && strings.Contains(e.Message, "app:missing") {
					return true
				}
			}
			return false
		})
		p2 := n.pods()["swap"]
		require.Equal(t, containerID(&p, "app"), containerID(&p2, "app"), "the old container keeps running")
		require.True(t, isReady(&p2))

		n.apply("swap", manifest("2"))
		p3 := n.await("swap", "updated", func(p *corev1.Pod) bool { return restarts(p, "app") == 1 && isReady(p) })
		require.Equal(t, p.UID, p3.UID)
		require.Equal(t, p.Status.PodIP, p3.Status.PodIP)
		require.Equal(t, containerID(&p, "other"), containerID(&p3, "other"), "the other container keeps running")
		for _, s := range p3.Status.ContainerStatuses {
			if s.Name == "app" {
				require.Equal(t, registry.Address()+"/app:2", s.Image)
			}
		}
	})
}

// The runtime cannot create a container whose user is not in the image. The old container must keep running.
func TestRealImageUpdateCreateFailure(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		image, err := testenv.Busybox(t.Context(), "broken")
		require.NoError(t, err)
		image, err = mutate.Config(image, v1.Config{User: "missing", Env: []string{"PATH=/bin"}})
		require.NoError(t, err)
		const broken = "nodelet.local/busybox:broken"
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{broken: image}))
		const manifest = `{apiVersion: v1, kind: Pod, metadata: {name: swap}, spec: {terminationGracePeriodSeconds: 1,
  containers: [{name: app, image: %q, command: [sleep, infinity]}]}}`
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("swap", fmt.Sprintf(manifest, imageOne))
		before := n.awaitReady("swap")

		n.apply("swap", fmt.Sprintf(manifest, broken))
		n.eventually("an event reports the failed creation", func() bool { return strings.Contains(n.podEvents("swap", "Failed"), "no users found") })
		n.kill()
		n.start()
		after := n.awaitReady("swap")
		require.Equal(t, containerID(&before, "app"), containerID(&after, "app"))

		n.apply("swap", fmt.Sprintf(manifest, imageTwo))
		n.await("swap", "updated with one restart", func(p *corev1.Pod) bool { return restarts(p, "app") == 1 && isReady(p) })
	})
}
