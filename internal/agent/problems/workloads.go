package problems

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// subject is a workload or a bare Pod, with its pods.
type subject struct {
	*State
	name string
	pods []*corev1.Pod
}

func (f *findings) addWorkloads(s *State) {
	byOwner := map[apps.Key][]*corev1.Pod{}
	for i := range s.Pods {
		p := &s.Pods[i]
		if owner, owned := apps.OwnerOf(p); owned {
			byOwner[owner] = append(byOwner[owner], p)
		} else if progress, isBare := s.BarePods[pod.ScopedKey(p)]; isBare && !pod.FromCluster(p) && !progress.Stopped {
			bare := subject{s, apps.Key{Kind: apis.KindPod, NamespacedName: pod.KeyOf(p)}.String(), []*corev1.Pod{p}}
			if !progress.Ready && progress.Phase != corev1.PodSucceeded && !progress.Outdated {
				f.addUnavailable(bare, "it is not ready")
			}
			f.addBlockedUpdate(bare, false)
			f.addOutdated(bare)
		}
	}
	for i := range s.Workloads {
		w := &s.Workloads[i]
		f.addWorkload(subject{s, w.Key.String(), byOwner[w.Key]}, w)
	}
	for _, set := range s.SidecarSets {
		f.addSidecarSet(s, set)
	}
}

func (f *findings) addWorkload(s subject, w *workload.Progress) {
	st := &w.Status
	switch {
	case isIdle(w):
		return
	case st.Failure != nil:
		f.addFailedRelease(s.name, st.Failure, st.Reason == apps.ReasonRolledBack)
	case st.Reason == apps.ReasonWaitingForHook:
		f.addWaiting(s.name, "a Helm hook", st.Message)
	case w.State.Rollout.History.Failure != nil: // the good revision stands in for one that waits
		f.addWaiting(s.name, "something that its pods need", st.Message)
	}
	if w.Key.Kind == "Job" || w.Key.Kind == "CronJob" {
		f.addJob(s, w)
		f.addStuckRun(s)
		return
	}
	isUpdating := st.Updated < st.Replicas || st.Reason == apps.ReasonUpdating
	f.addBlockedUpdate(s, isUpdating && st.Failure == nil)
	// An update takes down some pods by design, and a first install has none while it waits for a hook.
	if isShort := st.Ready == 0 || st.Ready+stoppedPods(w) < st.Replicas && st.Reason != apps.ReasonUpdating; isShort && len(s.pods) > 0 {
		f.addUnavailable(s, fmt.Sprintf("%d of %d pods are ready", st.Ready, st.Replicas))
	}
	if st.Reason == apps.ReasonAvailable {
		f.addOutdated(s)
	}
}

// isIdle reports whether the user has stopped, paused or suspended a workload, or has taken back the release of a hook.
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

func (f *findings) addFailedRelease(name string, failure *apps.RevisionFailure, isRolledBack bool) {
	// What follows a colon comes from the runtime, and may quote a command.
	cause, _, _ := strings.Cut(failure.Summary(), ": ")
	cause += strings.Repeat(")", max(0, strings.Count(cause, "(")-strings.Count(cause, ")")))
	if isRolledBack {
		cause += "; the previous version runs instead"
	}
	f.add(0, agentapi.Problem{
		Kind: agentapi.ProblemReleaseFailed, Object: name, Cause: "its release has failed: " + cause,
		Remedy: "correct or revert the release; nodelet status " + name + " shows the log",
	})
}

func (f *findings) addJob(s subject, w *workload.Progress) {
	p := agentapi.Problem{Kind: agentapi.ProblemJobFailed, Object: s.name, Remedy: "see nodelet logs " + s.name}
	if len(s.pods) == 0 {
		p.Remedy = "see nodelet status " + s.name
	}
	hook, _ := apis.HookOf(w.Object.GetAnnotations())
	switch reason := w.Status.Reason; {
	case w.State.LastFailure != "":
		p.Cause = fmt.Sprintf("its last run has failed (%s)", w.State.LastFailure)
	case w.Key.Kind == "CronJob", reason == apps.ReasonHookFailed, apps.RolloutPhase(w.Key.Kind, &w.Status) != apps.RolloutFailed:
		return
	case hook != apis.Hook{}:
		app := apps.ApplicationOf(pod.Origin(w.Object))
		p.Kind, p.Cause = agentapi.ProblemReleaseFailed, fmt.Sprintf("this hook of %s has failed (%s)", app, reason)
		p.Remedy += ", then correct the release or run nodelet restart " + app
	default:
		p.Cause = fmt.Sprintf("it has failed (%s)", reason)
	}
	f.add(0, p)
}

// addStuckRun looks for a Job's pod that cannot start. Such a Job never fails, and may keep its CronJob from running again.
func (f *findings) addStuckRun(s subject) {
	isRunning := func(c corev1.ContainerStatus) bool { return c.State.Running != nil }
	for _, p := range s.pods {
		if p.Status.Phase == corev1.PodPending && !slices.ContainsFunc(p.Status.InitContainerStatuses, isRunning) && !s.Downloading {
			row := status.RowOf(p)
			f.add(waitingGrace, agentapi.Problem{
				Kind: agentapi.ProblemJobFailed, Object: s.name, Cause: "its pod cannot start (" + row.Status + ")",
				Remedy: "see nodelet status " + s.name, Detail: row.Why,
			})
		}
	}
}

func (f *findings) addSidecarSet(s *State, set controller.SidecarSetView) {
	name, progress := objects.RefOf(set.Set).String(), set.Progress
	waits := progress.State == sidecarset.StateUpdating || progress.State == sidecarset.StateFailed
	isBlocked := slices.ContainsFunc(set.Pods, func(p sidecarset.PodUpdateStatus) bool { return p.Error != "" })
	if progress.Failure != nil {
		f.addFailedRelease(name, progress.Failure, progress.State == sidecarset.StateRolledBack)
	} else if waits && isBlocked && !s.Downloading {
		f.addWaiting(name, "something that its sidecars need", progress.Message)
	}
}

// addBlockedUpdate looks for a pod whose update is postponed or, if isUpdating, for a new one that cannot start.
func (f *findings) addBlockedUpdate(s subject, isUpdating bool) {
	for _, p := range s.pods {
		row := status.RowOf(p)
		cannotStart := agentapi.StateOf(p) == agentapi.PodCannotStart || p.Status.Phase == corev1.PodPending && p.Status.Reason != ""
		i := slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == pod.ConditionUpdatePending })
		switch {
		case s.Downloading:
		case i >= 0:
			f.addWaiting(s.name, "an image, an object or room ("+p.Status.Conditions[i].Reason+")", row.Why)
		case isUpdating && cannotStart:
			f.addWaiting(s.name, "an image, an object or room ("+row.Status+")", row.Why)
		}
	}
}

func (f *findings) addWaiting(name, what, detail string) {
	f.add(waitingGrace, agentapi.Problem{
		Kind: agentapi.ProblemUpdateWaiting, Object: name, Cause: "its update waits for " + what,
		Remedy: "see nodelet status " + name, Detail: detail,
	})
}

func (f *findings) addUnavailable(s subject, cause string) {
	i := max(0, slices.IndexFunc(s.pods, func(p *corev1.Pod) bool { return !podutil.IsPodReady(p) }))
	row := status.RowOf(s.pods[i])
	if s.Downloading && s.pods[i].Status.Phase == corev1.PodPending {
		return // a first start
	}
	f.add(max(unavailableGrace, startupBudget(s.pods[i])), agentapi.Problem{
		Kind: agentapi.ProblemUnavailable, Object: s.name, Cause: fmt.Sprintf("%s; pod %s is %s", cause, s.pods[i].Name, row.Status),
		Remedy: "see nodelet status " + s.name + " and nodelet logs " + s.name, Detail: row.Why,
	})
}

// startupBudget returns the longest time that a startup probe allows a running container which has not passed it yet.
func startupBudget(p *corev1.Pod) (longest time.Duration) {
	for _, c := range p.Spec.Containers {
		st, _ := podutil.GetContainerStatus(p.Status.ContainerStatuses, c.Name)
		if probe := c.StartupProbe; probe != nil && st.State.Running != nil && !ptr.Deref(st.Started, false) {
			seconds := int64(probe.InitialDelaySeconds) + int64(probe.PeriodSeconds)*int64(probe.FailureThreshold)
			longest = max(longest, time.Duration(min(seconds, math.MaxInt32))*time.Second)
		}
	}
	return longest
}

func (f *findings) addOutdated(s subject) {
	for _, p := range s.pods {
		if names := s.Outdated[p.UID]; len(names) > 0 {
			f.add(outdatedGrace, agentapi.Problem{
				Kind: agentapi.ProblemOutdatedValues, Object: s.name,
				Cause:  "a ConfigMap or Secret was edited, but the old variables or subPath files stay in container " + strings.Join(names, ", "),
				Remedy: "run nodelet restart " + s.name + "; the annotation " + pod.RestartOnChangeAnnotation + " does that by itself",
			})
		}
	}
}
