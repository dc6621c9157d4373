package problems

import (
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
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
	return in.ReleaseAt(pod.Origin(w.Object), since.Wall)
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

// readiness is how many of the desired pods are ready. It is measured on the pods, whatever their controller intends.
type readiness struct {
	ready, desired int
	// workloads is the number of workloads whose pods are added up, or 0 if the counts are not a sum.
	workloads int
	// serviceWithoutPods names a Service that reaches none of the ready pods, because it selects only the pods of a newer template.
	// It is "" if there is no such Service.
	serviceWithoutPods string
}

func readinessOf(pods []*corev1.Pod, desired int) readiness {
	return readiness{ready: min(len(readyPods(pods)), desired), desired: desired}
}

// readinessOfWorkload counts the ready pods of a workload. If the rollout is unfinished, it also checks that the workload's
// Services still select a ready pod. A release may have changed the labels of the pods together with the selector of a Service. A
// rollback does not restore the Service, so the previous pods are then ready but unreachable.
func (in *inventory) readinessOfWorkload(w *workload.Progress) readiness {
	r := readinessOf(in.podsOf[w.Key], w.Status.Replicas)
	if r.ready == 0 || w.Status.Reason == apps.ReasonAvailable {
		return r
	}
	for _, service := range in.Services() {
		selector := labels.ValidatedSetSelector(service.Spec.Selector)
		isEndpoint := func(p corev1.Pod) bool {
			return p.Namespace == service.Namespace && podutil.IsPodReady(&p) && selector.Matches(labels.Set(p.Labels))
		}
		selectsTemplate := service.Namespace == w.Key.Namespace && selector.Matches(labels.Set(apis.TemplateOf(w.Object).Labels))
		if selectsTemplate && !slices.ContainsFunc(in.Pods, isEndpoint) {
			r.serviceWithoutPods = objects.RefOf(service).String()
			break
		}
	}
	return r
}

func readyPods(pods []*corev1.Pod) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *corev1.Pod) bool { return !podutil.IsPodReady(p) || p.DeletionTimestamp != nil })
}

// isInitializing reports whether an init container runs, and the regular containers have not started.
func isInitializing(p *corev1.Pod) bool {
	isRunning := func(c corev1.ContainerStatus) bool { return c.State.Running != nil }
	return p.Status.Phase == corev1.PodPending && slices.ContainsFunc(p.Status.InitContainerStatuses, isRunning)
}

func (r readiness) isDown() bool { return r.desired > 0 && r.ready == 0 || r.serviceWithoutPods != "" }

// These phrases say what a customer notices. The description of a workload's problem begins with one of them.
const (
	applicationIsDown    = "the application is down"
	applicationIsServing = "the application is serving"
	previousIsServing    = "the previous version is serving"
	failedIsServing      = "the new version is serving for now"
)

// describe returns the beginning of a problem's description, or "" if no pod is desired. If the application is down, the result
// says so. Otherwise the result begins with the phrase in serving.
func (r readiness) describe(serving string) string {
	switch {
	case r.desired == 0:
		return ""
	case r.serviceWithoutPods != "":
		return fmt.Sprintf("%s (%s selects none of its ready pods)", applicationIsDown, r.serviceWithoutPods)
	case r.isDown():
		serving = applicationIsDown
	}
	if r.workloads > 1 {
		return fmt.Sprintf("%s (%d of %d pods are ready in its %d workloads)", serving, r.ready, r.desired, r.workloads)
	}
	return fmt.Sprintf("%s (%d of %d pods are ready)", serving, r.ready, r.desired)
}

// sentence joins the clauses that are not empty.
func sentence(clauses ...string) string {
	return strings.Join(slices.DeleteFunc(clauses, func(clause string) bool { return clause == "" }), "; ")
}
