package workload_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

func surgeDeployment(replicas int, image string) *appsv1.Deployment {
	o := deployment(replicas, image, "0")
	o.Spec.Strategy.RollingUpdate.MaxSurge, o.Spec.ProgressDeadlineSeconds = new(intstr.FromInt32(1)), new(int32(20))
	return o
}

// nodeWithStuckRollout returns a Deployment whose web-1 runs a broken image.
func nodeWithStuckRollout(t *testing.T) *fakeNode {
	t.Helper()
	w := newFakeNode(t, deployment(2, "a:1", "1"))
	w.run(5)
	w.workload, w.broken = deployment(2, "a:2", "1"), "a:2"
	require.Equal(t, "   5  web-1 changes to a:2", w.run(5))
	return w
}

// A bad revision reaches no more pods than maxUnavailable allows (INV-32).
func TestBadRevisionDoesNotSpread(t *testing.T) {
	w := nodeWithStuckRollout(t)
	w.pods["web-0"].changed = w.now
	require.Empty(t, w.run(5), "a readiness flap")
	delete(w.pods, "web-0")
	require.Equal(t, "  15  web-0 starts with a:1", w.run(5), "a deleted pod")
	w.workload = deployment(3, "a:2", "1")
	require.Equal(t, "  20  web-2 starts with a:1", w.run(5), "a scale-up")
	w.pods["web-2"].changed = w.now
	w.workload, w.broken = deployment(3, "a:3", "1"), "a:2 a:3"
	require.Equal(t, "  25  web-1 changes to a:3", w.run(5), "a second bad revision during a flap")
	require.Equal(t, "web-1", w.status.Pod)
}

// A rollout whose pods pass their probes early takes as long as if they were ready only from the regular run on.
func TestEarlyPassAdvancesNoRollout(t *testing.T) {
	const delay = 8 * time.Second
	for name, version := range map[string]func(image string) *appsv1.Deployment{
		"surge pod":    func(image string) *appsv1.Deployment { return surgeDeployment(2, image) },
		"two replicas": func(image string) *appsv1.Deployment { return deployment(2, image, "1") },
		"one replica":  func(image string) *appsv1.Deployment { return deployment(1, image, "1") },
		"minReadySeconds": func(image string) *appsv1.Deployment {
			o := deployment(1, image, "1")
			o.Spec.MinReadySeconds = 15
			return o
		},
	} {
		rollOut := func(startDelay, confirmDelay time.Duration) (install, update int) {
			w := newFakeNode(t, nil)
			w.startDelay, w.confirmDelay = w.startDelay+startDelay, confirmDelay
			steps := func(image string) (n int) {
				w.workload = version(image)
				for w.step(); w.status.Reason != apps.ReasonAvailable || w.status.Stabilizing; w.step() {
					n++
					require.Less(t, n, 90, w.lines)
				}
				return n
			}
			return steps("a:1"), steps("a:2")
		}
		install, update := rollOut(delay, 0)
		earlyInstall, earlyUpdate := rollOut(0, delay)
		require.Equal(t, install, earlyInstall, name)
		require.Equal(t, update, earlyUpdate, name)
	}
}

func requireRolloutOnePodAtATime(t *testing.T, w *fakeNode) {
	t.Helper()
	for range 30 {
		w.step()
		down := slices.DeleteFunc(slices.Collect(maps.Values(w.pods)), w.ready)
		require.LessOrEqual(t, len(down), 1, w.lines)
	}
	require.Equal(t, apps.ReasonAvailable, w.status.Reason)
}

// The pods get an image that cannot be pulled while a:2 is starting, so they serve with a:2 although it is never verified (INV-39).
func TestRevertKeepsBudgetForPodsThatAwaitAnImage(t *testing.T) {
	w := newFakeNode(t, nil)
	w.unpullable = "a:typo"
	for _, image := range []string{"a:1", "a:2", "a:typo"} {
		w.workload = deployment(6, image, "1")
		w.run(1)
	}
	w.run(60)
	w.workload = deployment(6, "a:1", "1")
	requireRolloutOnePodAtATime(t, w)
}

// a:2 crashes during an outage, is rolled back, and works in its retry. It is not verified, but its pods serve (INV-39).
func TestRevertKeepsBudgetForPodsThatServeAfterARetry(t *testing.T) {
	w := newFakeNode(t, deployment(3, "a:1", "1"))
	w.run(10)
	w.workload = deployment(3, "a:2", "1")
	w.run(30)
	w.broken, w.crashes = "a:2", true
	w.run(20)
	require.Equal(t, apps.ReasonRolledBack, w.status.Reason)
	w.broken = ""
	w.run(180)
	require.Equal(t, "a:2", w.pods["web-0"].runningImage())

	w.workload = deployment(3, "a:1", "1")
	requireRolloutOnePodAtATime(t, w)
	require.Equal(t, "a:1", w.pods["web-0"].runningImage())
}

// A container that was adopted after the loss of the state has not needed its whole lifetime to become ready.
func TestLostStateDoesNotExtendTheDeadline(t *testing.T) {
	version := func(image string) *appsv1.Deployment {
		o := deployment(1, image, "1")
		o.Spec.ProgressDeadlineSeconds = new(int32(20))
		return o
	}
	w := newFakeNode(t, version("a:1"))
	w.run(100)
	running := w.pods
	w.state, w.pods, w.probedSince = workload.State{}, map[string]*fakePod{}, w.now
	w.step()
	w.pods = running
	w.run(10)
	w.workload, w.broken = version("a:2"), "a:2"
	w.run(30)
	require.Equal(t, apps.ReasonRolledBack, w.status.Reason)
}

// After an agent upgrade from state format 1, no revisions are stored.
func TestUpgradeDuringStuckRollout(t *testing.T) {
	w := nodeWithStuckRollout(t)
	w.state, w.pods["web-0"].changed, w.workload = workload.State{}, w.now, surgeDeployment(2, "a:2")
	require.Empty(t, w.run(5))
	w.workload = surgeDeployment(2, "a:1")
	require.Equal(t, "  15  web-1 changes to a:1", w.run(5))
}

func TestUpgradeWithRestartOnChange(t *testing.T) {
	o := surgeDeployment(2, "a:1")
	o.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
	in := workload.Input{
		Workload: o, RunsAsOrphan: noOrphan, OwnedPods: map[string]workload.OwnedPod{}, ConfigHash: func(*corev1.Pod, string) string { return "sum" },
	}
	want := workload.Decide(in).Pods
	for _, p := range workload.Decide(in).Pods {
		delete(p.Annotations, pod.ConfigHashAnnotation)
		in.OwnedPods[p.Name] = workload.OwnedPod{Pod: p}
	}
	require.Equal(t, want, workload.Decide(in).Pods, "no surge pod")
}

func TestPausedOrPartitionedScaleUpUsesCurrentRevision(t *testing.T) {
	w := newFakeNode(t, deployment(1, "a:1", "1"))
	w.run(5)
	for _, replicas := range []int{0, 2} {
		o := deployment(replicas, "a:2", "1")
		o.Spec.Paused, w.workload = true, o
		w.run(5)
	}
	require.Equal(t, []string{"  10  web-0 starts with a:1", "  10  web-1 starts with a:1"}, w.lines)
	require.Equal(t, apps.ReasonPaused, w.status.Reason)

	w = newFakeNode(t, statefulSet(1, "a:1"))
	w.run(5)
	o := statefulSet(3, "a:2")
	o.Spec.UpdateStrategy.RollingUpdate, w.workload = &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(2))}, o
	require.Equal(t, lines("   5  db-1 starts with a:1", "   7  db-2 starts with a:2"), w.run(10))
	require.Equal(t, "data-db-1", w.pods["db-1"].pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName)
	require.Equal(t, apps.ReasonPartitioned, w.status.Reason)
}

// The surge pod is the only one that serves when a bad revision interrupts a good rollout.
func TestServingSurgePodIsKept(t *testing.T) {
	w := newFakeNode(t, surgeDeployment(1, "a:1"))
	w.run(5)
	w.workload = surgeDeployment(1, "a:2")
	require.Equal(t, lines("   5  web-surge starts with a:2", "  10  web-0 changes to a:2"), w.run(6))
	w.workload, w.broken = surgeDeployment(1, "a:3"), "a:3"
	require.Equal(t, "  11  web-0 changes to a:3", w.run(9))
	w.workload = surgeDeployment(1, "a:2")
	require.Equal(t, lines("  20  web-0 changes to a:2", "  22  web-surge ends", "  23  web-surge is gone"), w.run(10))
}

func TestFailedFirstRevision(t *testing.T) {
	w := newFakeNode(t, surgeDeployment(2, "a:1"))
	w.broken, w.cannotSurge = "a:1", "of a host port"
	w.run(30)
	require.Equal(t, apps.ReasonProgressDeadlineExceeded, w.status.Reason, "there is nothing to roll back to")
	w.workload = surgeDeployment(2, "a:2")
	require.Equal(t, lines("  30  web-0 changes to a:2", "  30  web-1 changes to a:2"), w.run(10))
}

func TestDeadlineCountsFromRollout(t *testing.T) {
	w := newFakeNode(t, surgeDeployment(1, "a:1"))
	w.run(100)
	w.pods["web-0"].changed = w.now
	w.run(1)
	require.Equal(t, apps.ReasonStarting, w.status.Reason, "a complete rollout cannot miss its deadline")
	w.workload, w.broken = surgeDeployment(1, "a:2"), "a:2"
	w.run(21) // the deadline begins when the container has started
	require.Equal(t, apps.ReasonUpdating, w.status.Reason)
	w.run(1)
	require.Equal(t, apps.ReasonRolledBack, w.status.Reason)
}

func TestReadyPodIsNotRolledBack(t *testing.T) {
	w := newFakeNode(t, surgeDeployment(1, "a:1"))
	w.run(10)
	w.workload, w.cannotSurge = surgeDeployment(1, "a:2"), "of a host port"
	w.run(1)
	w.startDelay = 19 * time.Second
	require.Empty(t, w.run(30))
	require.Equal(t, apps.ReasonAvailable, w.status.Reason)
}

func TestSuffixes(t *testing.T) {
	want, keys := map[apps.Key]string{}, []apps.Key{}
	for key, suffix := range map[string]string{
		"statefulset/app": "", "deployment/app": "-deployment", "job/app": "-job-job", "deployment/app-job": "", "other/job/app": "",
	} {
		want[apps.ParseKey(key)], keys = suffix, append(keys, apps.ParseKey(key))
	}
	require.Equal(t, want, workload.PodNameSuffixes(keys, nil))
}

// Each step starts from the stored state, as a restarted agent does.
func TestRolloutEvents(t *testing.T) {
	w := newFakeNode(t, nil)
	w.broken = "hangs crashes"
	annotations := map[string]string{}
	apply := func(replicas int, image string) []string {
		w.workload, w.crashes, w.events = surgeDeployment(replicas, image), image == "crashes", nil
		w.workload.SetAnnotations(annotations)
		w.run(40)
		return w.events
	}
	require.Equal(t, []string{"RolloutStarted", "RolloutComplete"}, apply(1, "a:1"))
	require.Empty(t, apply(2, "a:1"), "scaling is not a rollout")
	require.Equal(t, []string{"RolloutStarted", apps.ReasonRolledBack}, apply(2, "hangs"))
	require.Equal(t, []string{"RolloutStarted", apps.ReasonRolledBack}, apply(2, "crashes"))
	annotations[pod.OnFailureAnnotation] = apps.OnFailureHold
	require.Equal(t, []string{"RolloutStarted", "RolloutFailed"}, apply(2, "hangs"))
	require.Equal(t, apps.ReasonProgressDeadlineExceeded, w.status.Reason)
	require.Equal(t, []string{"RolloutStarted", "RolloutFailed"}, apply(2, "crashes"))
	require.Equal(t, []string{"RolloutStarted", "RolloutComplete"}, apply(2, "a:2"))
	w.state.Rollout.RecordedEvents = nil
	require.Empty(t, apply(2, "a:2"), "an earlier release completed it")
}
