package problems

import (
	"slices"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
)

// inventory is a State with indexes, so that a rule for one object does not visit the whole node. It belongs to one goroutine.
type inventory struct {
	*State
	podsOf map[apps.Key][]*corev1.Pod
	// barePods are the local pods that no workload owns.
	barePods []*corev1.Pod
	// refusalsOf has the refused pulls by the name of their owner.
	refusalsOf map[string][]*images.Refusal
	// measured has the results of readinessOfWorkload.
	measured map[*workload.Progress]readiness

	// The remaining indexes are built at their first use, because a node without problems needs none of them.
	localServices     func() *serviceIndex
	podsByRef         func() map[objects.Ref][]*corev1.Pod
	workloadsByKey    func() map[apps.Key]*workload.Progress
	workloadsByOrigin func() map[string][]*workload.Progress
	lastEdits         func() map[string]lastEdit
}

func newInventory(s *State) *inventory {
	in := &inventory{
		State: s, podsOf: make(map[apps.Key][]*corev1.Pod, len(s.Workloads)), measured: map[*workload.Progress]readiness{},
		refusalsOf:    groupBy(s.RefusedPulls, func(r *images.Refusal) string { return r.Owner.String() }),
		localServices: sync.OnceValue(func() *serviceIndex { return newServiceIndex(s) }),
		podsByRef: sync.OnceValue(func() map[objects.Ref][]*corev1.Pod {
			return groupBy(s.Pods, func(p *corev1.Pod) objects.Ref { return objects.RefOf(p) })
		}),
		workloadsByKey: sync.OnceValue(func() map[apps.Key]*workload.Progress {
			byKey := make(map[apps.Key]*workload.Progress, len(s.Workloads))
			for i := range s.Workloads {
				byKey[s.Workloads[i].Key] = &s.Workloads[i]
			}
			return byKey
		}),
		workloadsByOrigin: sync.OnceValue(func() map[string][]*workload.Progress {
			return groupBy(s.Workloads, func(w *workload.Progress) string { return pod.Origin(w.Object) })
		}),
		lastEdits: sync.OnceValue(func() map[string]lastEdit { return lastEditsOf(s.Releases) }),
	}
	for i := range s.Pods {
		p := &s.Pods[i]
		if owner, owned := apps.OwnerOf(p); owned {
			in.podsOf[owner] = append(in.podsOf[owner], p)
		} else if !pod.FromCluster(p) {
			in.barePods = append(in.barePods, p)
		}
	}
	return in
}

// groupBy keeps the order of the items within each group.
func groupBy[K comparable, T any](items []T, keyOf func(*T) K) map[K][]*T {
	groups := make(map[K][]*T, len(items))
	for i := range items {
		key := keyOf(&items[i])
		groups[key] = append(groups[key], &items[i])
	}
	return groups
}

// applicationOf returns all workloads that come from the same manifest file as w, including w. The caller must not modify the list.
func (in *inventory) applicationOf(w *workload.Progress) []*workload.Progress {
	return in.workloadsByOrigin()[pod.Origin(w.Object)]
}

// releaseOf returns the release that has brought the current revision of a workload, or the current run of a Job.
// It is zero for a CronJob, whose runs do not belong to a release.
func (in *inventory) releaseOf(w *workload.Progress) apps.Release {
	since := w.State.Rollout.ReleaseState.Since
	if w.Key.Kind == "Job" {
		since = w.State.Runs[w.Key.Name].Started
	}
	if since.IsZero() {
		return apps.Release{}
	}
	return in.releaseAt(pod.Origin(w.Object), since.Wall)
}

// isIdle reports whether the user does not expect a workload to run or to roll out: the workload is stopped, paused, suspended or
// scaled to zero, or it is a hook whose release was superseded. An idle workload has no problems.
func isIdle(w *workload.Progress) bool {
	deployment, isDeployment := w.Object.(*appsv1.Deployment)
	return isDeployment && deployment.Spec.Paused || w.Status.Reason == apps.ReasonScaledDown || w.Status.Reason == apps.ReasonSuspended ||
		w.Status.Reason == apps.ReasonSuperseded || len(w.OwnedPods) > 0 && stoppedPods(w) == len(w.OwnedPods)
}

func stoppedPods(w *workload.Progress) (n int) {
	for _, p := range w.OwnedPods {
		if p.Stopped {
			n++
		}
	}
	return n
}

func (in *inventory) podsWith(matches func(*corev1.Pod) bool) (pods []*corev1.Pod) {
	for i := range in.Pods {
		if matches(&in.Pods[i]) {
			pods = append(pods, &in.Pods[i])
		}
	}
	return pods
}

func isReady(p *corev1.Pod) bool { return podutil.IsPodReady(p) && p.DeletionTimestamp == nil }

func readyPods(pods []*corev1.Pod) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *corev1.Pod) bool { return !isReady(p) })
}

// countReady returns the number of ready pods, without those beyond the desired number.
func countReady(pods []*corev1.Pod, desired int) (n int) {
	for _, p := range pods {
		if isReady(p) {
			n++
		}
	}
	return min(n, desired)
}

// isInitializing reports whether an init container runs, and the regular containers have not started.
func isInitializing(p *corev1.Pod) bool {
	isRunning := func(c corev1.ContainerStatus) bool { return c.State.Running != nil }
	return p.Status.Phase == corev1.PodPending && slices.ContainsFunc(p.Status.InitContainerStatuses, isRunning)
}

// hasSetback reports whether a pod was rejected, or has a fault that a healthy start does not have.
func hasSetback(p *corev1.Pod) bool {
	awaitsCopy := p.Status.Reason == pod.ReasonCheckingClaim || p.Status.Reason == pod.ReasonCopyingClaim
	isRejected := p.Status.Reason != "" && !awaitsCopy
	return isRejected || p.DeletionTimestamp == nil && diagnosis.FaultsOf(p).Has(diagnosis.Exited, diagnosis.CannotStart)
}
