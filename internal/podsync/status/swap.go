package status

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Conditions that only nodelet has.
const (
	// SwapPending is True while a container runs an image that is not the wanted one
	// any more; reason and message say what it waits for.
	SwapPending corev1.PodConditionType = "nodelet.dev/SwapPending"
	// ContainersRestarted tells what became of the newest request to restart
	// containers in place.
	ContainersRestarted corev1.PodConditionType = "nodelet.dev/ContainersRestarted"
)

// swapCondition returns the condition of image swaps that are not done, if any.
func (g *generator) swapCondition() []corev1.PodCondition {
	if g.Record.Phase > pod.PhaseSyncing {
		return nil
	}
	c := corev1.PodCondition{Type: SwapPending, Status: corev1.ConditionTrue}
	var parts []string
	for _, list := range [][]corev1.Container{g.Pod.Spec.InitContainers, g.Pod.Spec.Containers} {
		for i := range list {
			reason, message := g.swapPending(&list[i])
			if reason == "" {
				continue
			}
			if c.Reason == "" {
				c.Reason = reason
			}
			parts = append(parts, message)
		}
	}
	if len(parts) == 0 {
		return nil
	}
	c.Message = strings.Join(parts, "; ")
	return []corev1.PodCondition{c}
}

func (g *generator) swapPending(spec *corev1.Container) (reason, message string) {
	inst, _ := g.Observed.LatestIn(g.active.ID, spec.Name)
	if inst.State != pod.StateRunning || inst.Matches(g.Pod, spec) ||
		pod.KindOf(&g.Pod.Spec, spec.Name) == pod.KindInit {
		return "", ""
	}
	reason, why := "Stopping", "the old instance is being stopped"
	if w, ok := g.waits[spec.Name]; ok {
		reason, why = w.Reason, w.Message
		if reason == reasonCreating && why == "" {
			reason, why = "Pulling", "the new image is being pulled"
		}
	}
	if inst.Image == spec.Image {
		return reason, "container " + spec.Name + " runs as it was defined before: " + why
	}
	return reason, "container " + spec.Name + " runs " + inst.Image + " and not yet " + spec.Image + ": " + why
}

// inPlaceCondition returns the condition of a pod that goes out of service while
// containers of it are swapped.
func (g *generator) inPlaceCondition() []corev1.PodCondition {
	if !pod.HasInPlaceGate(g.Pod) {
		return nil
	}
	c := corev1.PodCondition{Type: pod.InPlaceGate, Status: corev1.ConditionTrue}
	if u := g.Record.InPlace; u != nil {
		c.Status, c.Reason = corev1.ConditionFalse, "InPlaceUpdate"
		c.Message = "these containers are swapped in place: " + strings.Join(slices.Sorted(maps.Keys(u.Containers)), ", ")
	}
	return []corev1.PodCondition{c}
}

// restartCondition returns the condition of the newest request to restart
// containers, if there was one.
func (g *generator) restartCondition() []corev1.PodCondition {
	r := g.Record.Restart
	if r == nil || r.Token == "" {
		return nil
	}
	c := corev1.PodCondition{Type: ContainersRestarted, Status: corev1.ConditionFalse, Reason: "InProgress", Message: r.String()}
	switch {
	case !r.Over():
	case r.Succeeded():
		c.Status, c.Reason = corev1.ConditionTrue, "Restarted"
	default:
		c.Reason = "Failed"
	}
	return []corev1.PodCondition{c}
}
