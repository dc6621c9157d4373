package introspection

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// RolloutsOf returns the rollout status of every workload, SidecarSet and bare Pod.
func (v *View) RolloutsOf(ctx context.Context, snapshot *Snapshot) []agentapi.Rollout {
	failures := v.FailedReleases(snapshot)
	pods := v.podsWithLogs(ctx, snapshot).Items
	state, running := v.servingState(snapshot, pods), runningPodsOf(snapshot.Pods.Started)
	describeUnfinished := problems.Unfinished(state)
	var out []agentapi.Rollout
	listed := map[apps.Key]bool{}
	list := func(id apps.Key, origin string, r agentapi.Rollout) {
		if !listed[id] {
			r.Kind, r.Namespace, r.Name, r.Origin = id.Kind, id.Namespace, id.Name, origin
			if r.Phase == apps.RolloutComplete {
				running.addStarts(&r, id)
			} else {
				dropEndedWait(&r, v.Objects)
				describeUnfinished(&r)
			}
			out, listed[id] = append(out, r), true
		}
	}
	rejections := map[string]objects.Problem{} // the first error of each origin that is rejected whole
	for _, p := range snapshot.Problems {      // first, because a rejected object still has the progress of its previous version
		if p.Object.Name != "" {
			list(apps.Key{Kind: p.Kind, NamespacedName: p.Object}, p.Origin, rejectedRollout(p))
		}
		if _, found := rejections[p.Origin]; p.HoldsOrigin && !found {
			rejections[p.Origin] = p
		}
	}
	add := func(kind string, key types.NamespacedName, origin string, r agentapi.Rollout) {
		id := apps.Key{Kind: kind, NamespacedName: key}
		if p, isRejected := rejections[cmp.Or(snapshot.Heirs[id], origin)]; isRejected {
			r = rejectedRollout(p)
		}
		list(id, origin, r)
	}
	for _, w := range snapshot.Workloads {
		r := workloadRollout(w, pods, failures)
		if w.Status.Reason == apps.ReasonAvailable {
			release := &w.State.Rollout.ReleaseState
			running.confirm(&r, w.Key, release, state.Now)
			addRestartedPod(&r, w.Key, pods, release.StateSince)
		}
		add(w.Key.Kind, w.Key.NamespacedName, pod.Origin(w.Object), r)
		if w.Object.GetAnnotations()[apps.HookPodAnnotation] != "" { // apply waits for what its input has
			add(apis.KindPod, w.Key.NamespacedName, pod.Origin(w.Object), r)
		}
	}
	for _, s := range snapshot.SidecarSets {
		add(kruise.Kind, types.NamespacedName{Name: s.Set.Name}, pod.Origin(s.Set), sidecarSetRollout(s, pods, failures))
	}
	for _, key := range slices.SortedFunc(maps.Keys(snapshot.BarePods), pod.ObjectKey.Compare) {
		p := snapshot.BarePods[key]
		r := podRollout(key.NamespacedName, p, pods)
		if r.Phase == apps.RolloutComplete && p.Phase != corev1.PodSucceeded {
			id := apps.Key{Kind: apis.KindPod, NamespacedName: key.NamespacedName}
			running.confirm(&r, id, &revision.ReleaseState{}, state.Now)
			addRestartedPod(&r, id, pods, time.Time{})
		}
		add(apis.KindPod, key.NamespacedName, p.Origin, r)
	}
	byName := func(a, b apps.Key) int { return cmp.Compare(a.String(), b.String()) }
	for _, id := range slices.SortedFunc(maps.Keys(snapshot.HeldBack), byName) {
		origin := snapshot.HeldBack[id]
		list(id, origin, rejectedRollout(rejections[origin]))
	}
	failWithHooks(out)
	return out
}

// failIfInvalid fails a rollout in progress that has an invalid image name, because no wait can help. invalid is that name, or "".
func failIfInvalid(r *agentapi.Rollout, invalid string) {
	if r.Phase == apps.RolloutProgressing && invalid != "" {
		r.Phase, r.Reason, r.Message = apps.RolloutFailed, apps.ReasonInvalidImage, fmt.Sprintf("the image name %q is not valid", invalid)
		r.Pod, r.Awaited, r.Hook = agentapi.RolloutPod{}, pod.Awaited{}, apps.Key{}
	}
}

// failWithHooks fails the rollouts that wait for a hook with an invalid image name.
func failWithHooks(all []agentapi.Rollout) {
	for _, hook := range all {
		if hook.Reason != apps.ReasonInvalidImage || hook.Kind != "Job" {
			continue
		}
		key := apps.Key{Kind: hook.Kind, Namespace: hook.Namespace, Name: hook.Name}
		for i := range all {
			if r := &all[i]; r.Hook == key && r.Phase == apps.RolloutProgressing {
				r.Phase, r.Reason, r.Message = hook.Phase, hook.Reason, "in the Helm hook "+key.String()+", "+hook.Message
			}
		}
	}
}

func rejectedRollout(p objects.Problem) agentapi.Rollout {
	return agentapi.Rollout{Phase: apps.RolloutFailed, Reason: p.Reason, Message: p.Message, IsRejected: true}
}

func workloadRollout(w workload.Progress, pods []corev1.Pod, failures problems.Failures) agentapi.Rollout {
	s := new(failures.StatusOf(&w))
	r := agentapi.Rollout{
		Phase: apps.RolloutPhase(w.Key.Kind, s), Reason: s.Reason, Message: s.Message, Revision: s.Revision, Failure: s.Failure,
		Verdict: s.Verdict, Progress: s.Progress, Hook: s.Hook,
	}
	r.Unproven = w.State.Rollout.ReleaseState.IsUnproven()
	if c := &w.State.Rollout.ReleaseState.Copy; c.NeedsWarning() && s.Failure == nil {
		r.Warning = c.Describe()
	}
	if s.Stabilizing {
		r.Reason, r.Message = apps.ReasonStarting, cmp.Or(s.Message, checkingReadiness)
	}
	if r.Phase == apps.RolloutComplete {
		return r
	}
	if d, isDeployment := w.Object.(*appsv1.Deployment); isDeployment && !w.State.Rollout.Complete {
		r.DeadlineSeconds = ptr.Deref(d.Spec.ProgressDeadlineSeconds, 0)
	}
	spec := &apis.TemplateOf(w.Object).Spec
	addInputs(&r, s.Reason == apps.ReasonUpdating || s.Stabilizing, w.Key.Namespace, spec)
	addWorkloadPod(&r, &w, pods)
	if w.Key.Kind == "Job" {
		r.Message = cmp.Or(r.Message, fmt.Sprintf("%d of %d pods succeeded", s.Succeeded, s.Completions))
	}
	failIfInvalid(&r, apis.InvalidImage(spec))
	return r
}

func sidecarSetRollout(set controller.SidecarSetView, pods []corev1.Pod, failures problems.Failures) agentapi.Rollout {
	s, key := set.Progress, objects.RefOf(set.Set)
	r := agentapi.Rollout{
		Kind: kruise.Kind, Name: set.Set.Name, Revision: set.Status.LatestRevision, Reason: s.State,
		Message: cmp.Or(failures[key].Line(), s.Message), Failure: s.Failure, Verdict: failures[key],
	}
	addSidecarInputs(&r, set, pods)
	addSidecarSetPod(&r, set, pods)
	switch s.State {
	case sidecarset.StateUpdated:
		r.Phase, r.Reason = apps.RolloutComplete, apps.ReasonAvailable
		if set.Status.MatchedPods == 0 {
			r.Reason = apps.ReasonNoPods
		}
	case sidecarset.StateOld:
		r.Phase, r.Reason = apps.RolloutPaused, apps.ReasonPaused
	case sidecarset.StateNotUpgradable:
		r.Phase, r.Reason = apps.RolloutPaused, apps.ReasonNotUpgradable
		if s.IsStalled {
			r.Phase = apps.RolloutFailed
		}
	case sidecarset.StateFailed:
		r.Phase, r.Reason = apps.RolloutFailed, apps.ReasonProgressDeadlineExceeded
	case sidecarset.StateRolledBack:
		r.Phase, r.Reason = apps.RolloutFailed, apps.ReasonRolledBack
	default:
		r.Phase = apps.RolloutProgressing
		failIfInvalid(&r, apis.InvalidImage(injection.AsPodSpec(set.Set)))
	}
	return r
}

func podRollout(key types.NamespacedName, p podmanager.PodProgress, pods []corev1.Pod) agentapi.Rollout {
	switch {
	case p.Outdated:
		return agentapi.Rollout{
			Phase: apps.RolloutFailed, Reason: "Ended", Message: "it ran with the previous image; delete and apply it again",
		}
	case p.Phase == corev1.PodSucceeded:
		return agentapi.Rollout{Phase: apps.RolloutComplete, Reason: apps.ReasonCompleted}
	case p.Phase == corev1.PodFailed:
		r := agentapi.Rollout{Phase: apps.RolloutFailed, Reason: "Failed"}
		addPod(&r, newestPod(pods, hasKey(key)), true, time.Time{})
		r.Message = cmp.Or(r.Pod.Why, r.Pod.Status)
		return r
	case p.Stopped:
		return agentapi.Rollout{Phase: apps.RolloutPaused, Reason: podmanager.ReasonStopped}
	case p.Ready:
		return agentapi.Rollout{Phase: apps.RolloutComplete, Reason: "Ready"}
	}
	r := agentapi.Rollout{Phase: apps.RolloutProgressing, Reason: apps.ReasonStarting}
	addPod(&r, newestPod(pods, hasKey(key)), true, time.Time{})
	failIfInvalid(&r, p.InvalidImage)
	return r
}
