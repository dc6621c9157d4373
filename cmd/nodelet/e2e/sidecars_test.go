package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// served is a pod with an application, which a SidecarSet gives a server.
const served = `
apiVersion: v1
kind: Pod
metadata: {name: NAME, labels: {app: served}}
spec:
  terminationGracePeriodSeconds: 5
  containers:
  - name: app
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; echo NAME >> /out/runs; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
  volumes: [{name: out, hostPath: {path: OUT}}]
`

// front is a set with the server for two slots.
const front = `
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: front}
spec:
  selector: {matchLabels: {app: served}}
  volumes: [{name: handover, emptyDir: {}}]
  containers:
  - name: front
    image: nodelet.local/twoslot:VERSION
    lifecycle: {postStart: {exec: {command: [/bin/twoslot, ready, /handover]}}}
    volumeMounts: [{name: handover, mountPath: /handover}]
    upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: "nodelet.local/twoslot:empty"}
`

func frontOf(version string) string { return strings.ReplaceAll(front, "VERSION", version) }

func servedPod(name string) string { return strings.ReplaceAll(served, "NAME", name) }

// importTwoSlot puts versions of the server on a runtime.
func importTwoSlot(t *testing.T, c *testenv.Containerd, versions ...string) {
	t.Helper()
	image, err := testenv.TwoSlot(t.Context(), t.TempDir())
	require.NoError(t, err)
	images := map[string]v1.Image{}
	for _, version := range versions {
		images["nodelet.local/twoslot:"+version], err = image(version)
		require.NoError(t, err)
	}
	require.NoError(t, c.Import(t.Context(), images))
}

// sidecarSet returns what is shown of a set.
func (n *node) sidecarSet(name string) agentapi.SidecarSetState {
	var sets []agentapi.SidecarSetState
	if n.get("/sidecarsets", &sets) != nil {
		return agentapi.SidecarSetState{}
	}
	for _, s := range sets {
		if s.Name == name {
			return s
		}
	}
	return agentapi.SidecarSetState{}
}

// awaitSet waits for a set whose pods all have its newest version and are ready.
func (n *node) awaitSet(name string, pods int32) agentapi.SidecarSetState {
	n.t.Helper()
	n.eventually(fmt.Sprintf("SidecarSet %s in %d pods", name, pods), func() bool {
		s := n.sidecarSet(name)
		for _, p := range s.Pods {
			if p.State != "Updated" {
				return false
			}
		}
		return s.Status.MatchedPods == pods && s.Status.UpdatedReadyPods == pods
	})
	return n.sidecarSet(name)
}

// talk has a client ask a server for two slots until the test, or who calls stop, ends
// it.
func talk(t *testing.T, ip string) (client *testenv.Client, stop func()) {
	t.Helper()
	client = new(testenv.Client)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { client.Run(ctx, ip+":8080") })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return client, stop
}

// TestRealHotUpgrade: a client in a closed loop does not notice upgrade after upgrade of
// the server it talks to, also when the agent or the runtime is killed in the middle, and
// the pod is ready all the time.
func TestRealHotUpgrade(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importTwoSlot(t, c, "empty", "a", "b")
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("front", frontOf("a"))
		n.apply("web", strings.ReplaceAll(servedPod("web"), "OUT", n.out))
		before := n.awaitReady("web")
		n.awaitSet("front", 1)
		require.Equal(t, "front", before.Annotations["kruise.io/sidecarset-injected-list"])

		client, stop := talk(t, before.Status.PodIP)
		n.eventually("the client talks", func() bool { return client.Met().Answered > 0 })
		require.Contains(t, client.Met().Last, "version a, number 1\n")
		for i, version := range []string{"b", "a", "b", "a", "b", "a"} {
			n.apply("front", frontOf(version))
			switch i {
			case 2: // somewhere in the middle
				time.Sleep(100 * time.Millisecond)
				n.kill()
				n.start()
			case 4:
				require.NoError(t, c.Kill9(t.Context()))
				require.NoError(t, c.Restart(t.Context()))
			}
			n.eventually("the other version answers", func() bool { return strings.HasPrefix(client.Met().Last, "version "+version+",") })
			set := n.awaitSet("front", 1)
			require.Equal(t, map[string]string{"front": fmt.Sprintf("front-%d", 2-i%2)}, set.Pods[0].Slots)
		}
		stop()
		require.NoError(t, client.Met().Failure)
		t.Logf("%d requests, the longest pause was %s", client.Met().Answered, client.Met().Longest)
		after := n.awaitReady("web")
		require.Equal(t, before.UID, after.UID)
		require.Equal(t, containerID(&before, "app"), containerID(&after, "app"))
		require.Equal(t, []string{"web"}, n.ran("runs"))
		for _, cond := range after.Status.Conditions {
			if cond.Type == corev1.PodReady {
				require.Equal(t, readySince(&before), readySince(&after), "it was ready all the time")
			}
		}
		n.remove("web")
		n.awaitGone("web")
	})
}

// readySince is since when a pod is ready.
func readySince(p *corev1.Pod) time.Time {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue {
			return c.LastTransitionTime.Time
		}
	}
	return time.Time{}
}

// logging is a set with a container that writes what it is told.
const logging = `
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: logging}
spec:
  selector: {matchLabels: {app: served}}
  containers:
  - name: log
    image: nodelet.local/busybox:IMAGE
    command: [sh, -c, "trap 'exit 0' TERM; echo $(cat /etc/version) >> /out/logs; sleep 100000 & wait"]
    shareVolumePolicy: {type: enabled}
`

func loggingOf(image string) string { return strings.ReplaceAll(logging, "IMAGE", image) }

// TestRealColdUpgrade: only the sidecar is swapped, one pod
// after the other; an image that is not there stops the rollout while all pods run on,
// and a better one heals it.
func TestRealColdUpgrade(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importTwo(t, c)
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("logging", loggingOf("1"))
		before := map[string]corev1.Pod{}
		for _, name := range []string{"a", "b"} {
			n.apply(name, strings.ReplaceAll(servedPod(name), "OUT", n.out))
		}
		n.awaitSet("logging", 2)
		for _, name := range []string{"a", "b"} {
			before[name] = n.awaitReady(name)
		}
		n.awaitRan("logs", "1", "1")

		n.apply("logging", loggingOf("missing"))
		n.eventually("the rollout stops", func() bool {
			states := map[string]string{}
			for _, p := range n.sidecarSet("logging").Pods {
				states[p.State] = p.Error
			}
			return len(states) == 1 && strings.Contains(states["Old"], "log: ErrImagePull: ")
		})
		for name, old := range before {
			now := n.awaitReady(name)
			require.Equal(t, containerID(&old, "log"), containerID(&now, "log"), "nothing was stopped for what is not there")
		}
		n.apply("logging", loggingOf("2"))
		n.awaitSet("logging", 2)
		n.awaitRan("logs", "1", "1", "2", "2")
		for name, old := range before {
			now := n.awaitReady(name)
			require.Equal(t, old.UID, now.UID)
			require.Equal(t, containerID(&old, "app"), containerID(&now, "app"), "the application is not touched")
			require.Contains(t, now.Annotations["kruise.io/sidecarset-inplace-update-state"], `"lastContainerStatuses":{"log":{"imageID":"`)
		}
	})
}

// scoped is a set that asks for what OpenKruise has not: pods that run get its containers,
// every field of these comes to them, native sidecars too, and they go with the set.
const scoped = `
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata:
  name: scoped
  annotations: {nodelet.dev/update-scope: Container, nodelet.dev/existing-pods: Inject, nodelet.dev/on-delete: Remove}
spec:
  selector: {matchLabels: {app: served}}
  initContainers:
  - name: native
    image: nodelet.local/busybox:1
    restartPolicy: Always
    env: [{name: SAYS, value: VALUE}]
    command: [sh, -c, "trap 'exit 0' TERM; echo native-$SAYS >> /out/logs; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
  containers:
  - name: log
    image: nodelet.local/busybox:1
    env: [{name: SAYS, value: VALUE}]
    command: [sh, -c, "trap 'exit 0' TERM; echo log-$SAYS >> /out/logs; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
  volumes: [{name: out, hostPath: {path: /nowhere}}]
`

// TestRealSidecarExtensions: on a pod that ran before the set came.
func TestRealSidecarExtensions(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		withInit := strings.Replace(servedPod("a"), "  containers:\n", "  initContainers:\n  - name: once\n    image: nodelet.local/busybox:1\n    command: [sh, -c, echo once >> /out/runs]\n    volumeMounts: [{name: out, mountPath: /out}]\n  containers:\n", 1)
		n.apply("a", strings.ReplaceAll(withInit, "OUT", n.out))
		before := n.awaitReady("a")
		n.awaitRan("runs", "once", "a")

		n.apply("scoped", strings.ReplaceAll(scoped, "VALUE", "one"))
		n.awaitSet("scoped", 1)
		n.eventually("both run", func() bool { return len(n.ran("logs")) == 2 })
		require.ElementsMatch(t, []string{"native-one", "log-one"}, n.ran("logs"))
		n.apply("scoped", strings.ReplaceAll(scoped, "VALUE", "two"))
		n.awaitSet("scoped", 1)
		n.eventually("all of it again", func() bool { return len(n.ran("logs")) == 4 })
		require.ElementsMatch(t, []string{"native-two", "log-two"}, n.ran("logs")[2:], "each of them once")
		during := n.awaitReady("a")
		require.NoError(t, c.Kill9(t.Context()))
		require.NoError(t, c.Restart(t.Context()))
		n.remove("scoped")
		n.await("a", "without sidecars", func(p *corev1.Pod) bool {
			return len(p.Status.ContainerStatuses) == 1 && len(p.Status.InitContainerStatuses) == 1
		})
		after := n.awaitReady("a")
		require.Equal(t, before.UID, after.UID)
		require.Equal(t, containerID(&before, "app"), containerID(&after, "app"))
		require.Equal(t, []string{"once", "a"}, n.ran("runs"), "the init container ran once, and so did the application")
		require.Empty(t, after.Annotations["kruise.io/sidecarset-injected-list"])
		for _, name := range []string{"log", "native"} {
			n.eventually(name+" has ended", func() bool {
				for line := range strings.Lines(ctr(t, c, "tasks", "ls")) {
					if strings.HasPrefix(line, containerID(&during, name)) && strings.Contains(line, "RUNNING") {
						return false
					}
				}
				return true
			})
		}
	})
}
