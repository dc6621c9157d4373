package problems

import (
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// inventory is a State whose pods are grouped by workload.
type inventory struct {
	*State
	podsOf map[apps.Key][]*corev1.Pod
	// barePods are the local pods that no workload owns.
	barePods []*corev1.Pod
}

func newInventory(s *State) *inventory {
	in := &inventory{State: s, podsOf: map[apps.Key][]*corev1.Pod{}}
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

// applicationOf returns all workloads that come from the same manifest file as w, including w.
func (in *inventory) applicationOf(w *workload.Progress) (all []*workload.Progress) {
	for i := range in.Workloads {
		if other := &in.Workloads[i]; pod.Origin(other.Object) == pod.Origin(w.Object) {
			all = append(all, other)
		}
	}
	return all
}

// releaseOf returns the number of the release that has brought the current revision of a workload, or the current run of a Job.
// It returns 0 for a CronJob, whose runs do not belong to a release.
func (in *inventory) releaseOf(w *workload.Progress) int {
	since := w.State.Rollout.History.Since
	if w.Key.Kind == "Job" {
		since = w.State.Runs[w.Key.Name].Started
	}
	if since.IsZero() {
		return 0
	}
	return in.releaseAt(pod.Origin(w.Object), since.Wall).Number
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

func readyPods(pods []*corev1.Pod) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *corev1.Pod) bool { return !podutil.IsPodReady(p) || p.DeletionTimestamp != nil })
}

// isInitializing reports whether an init container runs, and the regular containers have not started.
func isInitializing(p *corev1.Pod) bool {
	isRunning := func(c corev1.ContainerStatus) bool { return c.State.Running != nil }
	return p.Status.Phase == corev1.PodPending && slices.ContainsFunc(p.Status.InitContainerStatuses, isRunning)
}

// hasSetback reports whether a pod was rejected, or has a fault that a healthy start does not have.
func hasSetback(p *corev1.Pod) bool {
	isRejected := p.Status.Reason != "" && p.Status.Reason != pod.ReasonCopyingClaim
	return isRejected || p.DeletionTimestamp == nil && status.FaultsOf(p).Has(status.Exited, status.CannotStart)
}

// sentence joins the clauses that are not empty.
func sentence(clauses ...string) string {
	return strings.Join(slices.DeleteFunc(clauses, func(clause string) bool { return clause == "" }), "; ")
}
