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
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// appPodTemplate is the application pod that the SidecarSets select.
const appPodTemplate = `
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

// hotUpgradeSetTemplate is a SidecarSet with a hot-upgradable server.
const hotUpgradeSetTemplate = `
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

func hotUpgradeSet(version string) string {
	return strings.ReplaceAll(hotUpgradeSetTemplate, "VERSION", version)
}

func appPod(name string) string { return strings.ReplaceAll(appPodTemplate, "NAME", name) }

// importHotUpgradeImages imports versions of the hot-upgradable server.
func importHotUpgradeImages(t *testing.T, c *testenv.Containerd, versions ...string) {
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

// sidecarSet returns a SidecarSet's state, or the zero value.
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

// awaitSidecarSet waits until all pods of a SidecarSet are updated and ready.
func (n *node) awaitSidecarSet(name string, pods int32) agentapi.SidecarSetState {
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

// startClient sends requests to the hot-upgradable server until stop is called or the test finishes.
func startClient(t *testing.T, ip string) (client *testenv.Client, stop func()) {
	t.Helper()
	client = new(testenv.Client)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { client.Run(ctx, ip+":8080") })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return client, stop
}

// TestRealSmokeHotUpgrade: no request fails and the pod stays ready during repeated hot upgrades, even if the agent or the
// runtime is killed during one.
func TestRealSmokeHotUpgrade(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importHotUpgradeImages(t, c, "empty", "a", "b")
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("front", hotUpgradeSet("a"))
		n.apply("web", strings.ReplaceAll(appPod("web"), "OUT", n.outDir))
		before := n.awaitReady("web")
		n.awaitSidecarSet("front", 1)
		require.Equal(t, "front", before.Annotations["kruise.io/sidecarset-injected-list"])

		client, stop := startClient(t, before.Status.PodIP)
		n.eventually("the client gets a response", func() bool { return client.Stats().Succeeded > 0 })
		require.Contains(t, client.Stats().Last, "version a, number 1\n")
		for i, version := range []string{"b", "a", "b", "a", "b", "a"} {
			n.apply("front", hotUpgradeSet(version))
			switch i {
			case 2: // during the upgrade
				time.Sleep(100 * time.Millisecond)
				n.kill()
				n.start()
			case 4:
				require.NoError(t, c.Kill9(t.Context()))
				require.NoError(t, c.Restart(t.Context()))
			}
			n.eventually("the new version responds", func() bool { return strings.HasPrefix(client.Stats().Last, "version "+version+",") })
			set := n.awaitSidecarSet("front", 1)
			require.Equal(t, map[string]string{"front": fmt.Sprintf("front-%d", 2-i%2)}, set.Pods[0].Slots)
		}
		stop()
		require.NoError(t, client.Stats().Failure)
		t.Logf("%d requests, the longest pause was %s", client.Stats().Succeeded, client.Stats().LongestGap)
		after := n.awaitReady("web")
		require.Equal(t, before.UID, after.UID)
		require.Equal(t, containerID(&before, "app"), containerID(&after, "app"))
		require.Equal(t, []string{"web"}, n.podOutput("runs"))
		for _, cond := range after.Status.Conditions {
			if cond.Type == corev1.PodReady {
				require.Equal(t, readySince(&before), readySince(&after), "the pod stayed ready")
			}
		}
		n.remove("web")
		n.awaitGone("web")
	})
}

// readySince returns when the pod became ready, or the zero time.
func readySince(p *corev1.Pod) time.Time {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue {
			return c.LastTransitionTime.Time
		}
	}
	return time.Time{}
}

// loggingSetTemplate is a SidecarSet whose container logs its image version.
const loggingSetTemplate = `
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

func loggingSet(image string) string { return strings.ReplaceAll(loggingSetTemplate, "IMAGE", image) }

// TestRealColdUpgrade: only the sidecar is updated, in place and one pod at a time. A missing image stalls the rollout
// without stopping any container, and a valid image resumes it.
func TestRealColdUpgrade(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("logging", loggingSet("1"))
		before := map[string]corev1.Pod{}
		for _, name := range []string{"a", "b"} {
			n.apply(name, strings.ReplaceAll(appPod(name), "OUT", n.outDir))
		}
		n.awaitSidecarSet("logging", 2)
		for _, name := range []string{"a", "b"} {
			before[name] = n.awaitReady(name)
		}
		n.awaitOutputLines("logs", "1", "1")

		n.apply("logging", loggingSet("missing"))
		n.eventually("the rollout stops", func() bool {
			states := map[string]string{}
			for _, p := range n.sidecarSet("logging").Pods {
				states[p.State] = p.Error
			}
			return len(states) == 1 && strings.Contains(states["Old"], "log: ErrImagePull: ")
		})
		for name, old := range before {
			now := n.awaitReady(name)
			require.Equal(t, containerID(&old, "log"), containerID(&now, "log"), "a missing image stops no container")
		}
		n.apply("logging", loggingSet("2"))
		n.awaitSidecarSet("logging", 2)
		n.awaitOutputLines("logs", "1", "1", "2", "2")
		for name, old := range before {
			now := n.awaitReady(name)
			require.Equal(t, old.UID, now.UID)
			require.Equal(t, containerID(&old, "app"), containerID(&now, "app"), "the application is not touched")
			require.Contains(t, now.Annotations["kruise.io/sidecarset-inplace-update-state"], `"lastContainerStatuses":{"log":{"imageID":"`)
		}
	})
}

// extendedSet uses nodelet's extensions to SidecarSet: injection into running pods, in-place updates of any container field
// (also for native sidecars), and removal when the set is deleted.
const extendedSet = `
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

// TestRealSidecarExtensions injects, updates and removes sidecars in a running pod.
func TestRealSidecarExtensions(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		withInit := strings.Replace(appPod("a"), "  containers:\n", "  initContainers:\n  - name: once\n    image: nodelet.local/busybox:1\n    command: [sh, -c, echo once >> /out/runs]\n    volumeMounts: [{name: out, mountPath: /out}]\n  containers:\n", 1)
		n.apply("a", strings.ReplaceAll(withInit, "OUT", n.outDir))
		before := n.awaitReady("a")
		n.awaitOutputLines("runs", "once", "a")

		n.apply("scoped", strings.ReplaceAll(extendedSet, "VALUE", "one"))
		n.awaitSidecarSet("scoped", 1)
		n.eventually("both run", func() bool { return len(n.podOutput("logs")) == 2 })
		require.ElementsMatch(t, []string{"native-one", "log-one"}, n.podOutput("logs"))
		n.apply("scoped", strings.ReplaceAll(extendedSet, "VALUE", "two"))
		n.awaitSidecarSet("scoped", 1)
		n.eventually("both sidecars restart", func() bool { return len(n.podOutput("logs")) == 4 })
		require.ElementsMatch(t, []string{"native-two", "log-two"}, n.podOutput("logs")[2:], "each sidecar restarts once")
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
		require.Equal(t, []string{"once", "a"}, n.podOutput("runs"), "the init container ran once, and so did the application")
		require.Empty(t, after.Annotations["kruise.io/sidecarset-injected-list"])
		for _, name := range []string{"log", "native"} {
			n.eventually(name+" has exited", func() bool {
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
