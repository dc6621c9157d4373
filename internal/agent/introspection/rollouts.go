package introspection

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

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
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// RolloutsOf returns the rollout status of every workload, SidecarSet and bare Pod.
func (v *View) RolloutsOf(ctx context.Context, snapshot *Snapshot) []agentapi.Rollout {
	failures := v.FailedReleases(snapshot)
	pods := v.podsWithLogs(ctx, snapshot).Items
	isServing := problems.Serving(v.servingState(snapshot, pods))
	var out []agentapi.Rollout
	listed := map[apps.Key]bool{}
	list := func(id apps.Key, origin string, r agentapi.Rollout) {
		if !listed[id] {
			r.Kind, r.Namespace, r.Name, r.Origin = id.Kind, id.Namespace, id.Name, origin
			r.Serving = r.Phase != apps.RolloutComplete && isServing(id)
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
		add(w.Key.Kind, w.Key.NamespacedName, pod.Origin(w.Object), workloadRollout(w, pods, failures))
		if w.Object.GetAnnotations()[apps.HookPodAnnotation] != "" { // apply waits for what its input has
			add(apis.KindPod, w.Key.NamespacedName, pod.Origin(w.Object), workloadRollout(w, pods, failures))
		}
	}
	for _, s := range snapshot.SidecarSets {
		add(kruise.Kind, types.NamespacedName{Name: s.Set.Name}, pod.Origin(s.Set), sidecarSetRollout(s, pods, failures))
	}
	for _, key := range slices.SortedFunc(maps.Keys(snapshot.BarePods), pod.ObjectKey.Compare) {
		p := snapshot.BarePods[key]
		add("Pod", key.NamespacedName, p.Origin, podRollout(key.NamespacedName, p, pods))
	}
	byName := func(a, b apps.Key) int { return cmp.Compare(a.String(), b.String()) }
	for _, id := range slices.SortedFunc(maps.Keys(snapshot.HeldBack), byName) {
		origin := snapshot.HeldBack[id]
		list(id, origin, rejectedRollout(rejections[origin]))
	}
	return out
}

func rejectedRollout(p objects.Problem) agentapi.Rollout {
	return agentapi.Rollout{Phase: apps.RolloutFailed, Reason: p.Reason, Message: p.Message}
}

func workloadRollout(w workload.Progress, pods []corev1.Pod, failures problems.Failures) agentapi.Rollout {
	s := new(failures.StatusOf(&w))
	r := agentapi.Rollout{
		Phase: apps.RolloutPhase(w.Key.Kind, s), Reason: s.Reason, Message: s.Message, Revision: s.Revision, Failure: s.Failure,
		Verdict: s.Verdict, Progress: s.Progress,
	}
	r.Unproven = w.State.Rollout.ReleaseState.IsInDoubt()
	if c := &w.State.Rollout.ReleaseState.Copy; c.NeedsWarning() && s.Failure == nil {
		r.Warning = c.Describe()
	}
	if s.Stabilizing {
		r.Reason, r.Message = apps.ReasonStarting, "checking that the pods stay ready"
	}
	if r.Phase == apps.RolloutComplete {
		return r
	}
	if d, isDeployment := w.Object.(*appsv1.Deployment); isDeployment {
		r.DeadlineSeconds = ptr.Deref(d.Spec.ProgressDeadlineSeconds, 0)
	}
	addInputs(&r, s.Reason == apps.ReasonUpdating || s.Stabilizing, w.Key.Namespace, &apis.TemplateOf(w.Object).Spec)
	r.Pod = blockingPod(pods, hasKey(types.NamespacedName{Namespace: w.Key.Namespace, Name: s.Pod}))
	if w.Key.Kind == "Job" {
		r.Message = cmp.Or(r.Message, fmt.Sprintf("%d of %d pods succeeded", s.Succeeded, s.Completions))
		r.Pod = cmp.Or(r.Pod, blockingPod(pods, func(p *corev1.Pod) bool {
			owner, _ := apps.OwnerOf(p)
			return owner == w.Key && p.Status.Phase != corev1.PodSucceeded
		}))
	}
	return r
}

func sidecarSetRollout(set controller.SidecarSetView, pods []corev1.Pod, failures problems.Failures) agentapi.Rollout {
	s, key := set.Progress, objects.RefOf(set.Set)
	r := agentapi.Rollout{
		Kind: kruise.Kind, Name: set.Set.Name, Revision: set.Status.LatestRevision, Reason: s.State,
		Message: cmp.Or(failures[key].Line(), s.Message), Pod: blockingPod(pods, hasKey(s.Pod)), Failure: s.Failure, Verdict: failures[key],
	}
	addSidecarInputs(&r, set, pods)
	switch s.State {
	case sidecarset.StateUpdated:
		r.Phase, r.Reason = apps.RolloutComplete, apps.ReasonAvailable
	case sidecarset.StateOld:
		r.Phase, r.Reason = apps.RolloutPaused, apps.ReasonPaused
	case sidecarset.StateNotUpgradable:
		r.Phase = apps.RolloutPaused
	case sidecarset.StateFailed:
		r.Phase, r.Reason = apps.RolloutFailed, apps.ReasonProgressDeadlineExceeded
	case sidecarset.StateRolledBack:
		r.Phase, r.Reason = apps.RolloutFailed, apps.ReasonRolledBack
	default:
		r.Phase = apps.RolloutProgressing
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
		failed := blockingPod(pods, hasKey(key))
		return agentapi.Rollout{Phase: apps.RolloutFailed, Reason: "Failed", Message: cmp.Or(failed.Why, failed.Status), Pod: failed}
	case p.Stopped:
		return agentapi.Rollout{Phase: apps.RolloutPaused, Reason: podmanager.ReasonStopped}
	case p.Ready:
		return agentapi.Rollout{Phase: apps.RolloutComplete, Reason: "Ready"}
	}
	return agentapi.Rollout{Phase: apps.RolloutProgressing, Reason: apps.ReasonStarting, Pod: blockingPod(pods, hasKey(key))}
}

func hasKey(key types.NamespacedName) func(*corev1.Pod) bool {
	return func(p *corev1.Pod) bool { return pod.KeyOf(p) == key }
}

// blockingPod describes the newest matching pod that is not being deleted.
func blockingPod(pods []corev1.Pod, matches func(*corev1.Pod) bool) agentapi.RolloutPod {
	var newest *corev1.Pod
	for i := range pods {
		p := &pods[i]
		if p.DeletionTimestamp == nil && matches(p) && (newest == nil || newest.CreationTimestamp.Before(&p.CreationTimestamp)) {
			newest = p
		}
	}
	if newest == nil {
		return agentapi.RolloutPod{}
	}
	return describePod(newest)
}

func describePod(p *corev1.Pod) agentapi.RolloutPod {
	row, faults := status.RowOf(p), status.FaultsOf(p)
	out := agentapi.RolloutPod{
		Namespace: p.Namespace, Name: p.Name, Status: row.Status, Why: row.Why, Expiry: row.Expiry, State: stateOf(p, faults),
		ImageNotFound: slices.ContainsFunc(faults, func(f status.Fault) bool { return f.Wait.Cause.ImageNotFound }),
	}
	if row.Status == string(corev1.PodRunning) && row.Ready < row.Total {
		out.Status = "NotReady"
	}
	if update, isPending := faults.First(status.UpdatePending); isPending { // any other fault is a fault of the previous version
		out.Why, out.Expiry = printable.Line(update.Describe(p)), pod.Expiry{}
		return out
	}
	// A container that waits for an image or a volume is not named, because its log is from the previous version.
	failing, found := faults.First(status.Exited, status.Initializing, status.Unready)
	switch out.Container = failing.Container; {
	case failing.Kind == status.Exited:
		exit := failing.Exit
		out.LastExit = strings.TrimSpace(fmt.Sprintf("exit code %d (%s) %.500s", exit.ExitCode, exit.Reason, failing.ExitMessage()))
	case !found && p.Spec.RestartPolicy != corev1.RestartPolicyAlways && len(p.Spec.Containers) > 0:
		out.Container = p.Spec.Containers[0].Name // a Job that takes too long
	}
	return out
}

func stateOf(p *corev1.Pod, faults status.Faults) agentapi.PodState {
	switch {
	case faults.Has(status.CannotStart):
		return agentapi.PodCannotStart
	case slices.ContainsFunc(faults, func(f status.Fault) bool { return f.Wait.Reason == "ContainerCreating" }):
		return agentapi.PodCreating
	case faults.Has(status.Unready) && !faults.Has(status.Exited, status.Waiting) && p.Status.Phase == corev1.PodRunning:
		return agentapi.PodUnready
	}
	return ""
}
