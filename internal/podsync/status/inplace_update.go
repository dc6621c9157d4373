package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Conditions specific to nodelet.
const (
	// InPlaceUpdatePending is True while a container runs an outdated image or spec. Its reason and message explain the
	// delay.
	InPlaceUpdatePending corev1.PodConditionType = "nodelet.dev/SwapPending"
	// ContainersRestarted reports the state of the latest request to restart containers in place.
	ContainersRestarted corev1.PodConditionType = "nodelet.dev/ContainersRestarted"
)

// inPlaceUpdatePendingCondition returns InPlaceUpdatePending if any in-place update is incomplete.
func (g *generator) inPlaceUpdatePendingCondition() []corev1.PodCondition {
	if g.Record.Phase > pod.PhaseSyncing {
		return nil
	}
	c := corev1.PodCondition{Type: InPlaceUpdatePending, Status: corev1.ConditionTrue}
	var parts []string
	for spec := range pod.Containers(&g.Pod.Spec) {
		reason, message := g.pendingUpdateReason(spec)
		if reason == "" {
			continue
		}
		c.Reason = cmp.Or(c.Reason, reason)
		parts = append(parts, message)
	}
	if len(parts) == 0 {
		return nil
	}
	c.Message = strings.Join(parts, "; ")
	return []corev1.PodCondition{c}
}

func (g *generator) pendingUpdateReason(spec *corev1.Container) (reason, message string) {
	inst, _ := g.Observed.LatestIn(g.sandbox.ID, spec.Name)
	if inst.State != pod.StateRunning || inst.Matches(g.Pod, spec) ||
		pod.KindOf(&g.Pod.Spec, spec.Name) == pod.KindInit {
		return "", ""
	}
	reason, detail := "Stopping", "the old instance is being stopped"
	if w, ok := g.waits[spec.Name]; ok {
		reason, detail = w.Reason, w.Message
		if reason == ReasonCreating && detail == "" {
			reason, detail = "Pulling", "the new image is being pulled"
		}
	}
	if inst.Image == spec.Image {
		return reason, "container " + spec.Name + " still runs its previous definition: " + detail
	}
	return reason, "container " + spec.Name + " runs " + inst.Image + " instead of " + spec.Image + ": " + detail
}

// markBlockedSidecars reports the outdated sidecars of a cluster pod as not ready while one of them cannot be updated
// in place, although they keep running. OpenKruise sends no fix or revert to a pod with a sidecar that is outdated and
// ready. The pod must become unready too, because only that wakes its controller. Image and image ID stay those of the
// running instance, so the update does not count as complete.
func (g *generator) markBlockedSidecars(out *corev1.PodStatus) {
	if !pod.FromCluster(g.Pod) {
		return
	}
	// Waiting for another in-place update is normal, and must not take a ready pod out of service.
	unready := g.containersReadyCondition(*out).Status != corev1.ConditionTrue
	var outdated []string
	blocked := false
	for i := range g.Pod.Spec.Containers {
		c := &g.Pod.Spec.Containers[i]
		if reason, _ := g.pendingUpdateReason(c); reason != "" && pod.Injected(c) {
			outdated = append(outdated, c.Name)
			blocked = blocked || plan.InPlaceUpdateFailed(&g.Record, c) || unready && reason == pod.ReasonUpdateBlocked
		}
	}
	if !blocked {
		return
	}
	for _, name := range outdated {
		findStatus(out.ContainerStatuses, name).Ready = false
	}
}

// inPlaceGateCondition returns the condition for pod.InPlaceGate, if the pod has that gate.
func (g *generator) inPlaceGateCondition() []corev1.PodCondition {
	if !pod.HasInPlaceGate(g.Pod) {
		return nil
	}
	c := corev1.PodCondition{Type: pod.InPlaceGate, Status: corev1.ConditionTrue}
	if u := g.Record.InPlace; u != nil {
		c.Status, c.Reason = corev1.ConditionFalse, "InPlaceUpdate"
		c.Message = "swapping containers in place: " + strings.Join(slices.Sorted(maps.Keys(u.Containers)), ", ")
	}
	return []corev1.PodCondition{c}
}

// restartCondition returns ContainersRestarted if a restart was ever requested.
func (g *generator) restartCondition() []corev1.PodCondition {
	r := g.Record.Restart
	if r == nil || r.Token == "" {
		return nil
	}
	c := corev1.PodCondition{Type: ContainersRestarted, Status: corev1.ConditionFalse, Reason: "InProgress", Message: r.String()}
	switch {
	case !r.Finished():
	case r.Succeeded():
		c.Status, c.Reason = corev1.ConditionTrue, "Restarted"
	default:
		c.Reason = "Failed"
	}
	return []corev1.PodCondition{c}
}
