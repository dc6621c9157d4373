package podmanager

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// statusUpdate returns the parts of the pod's status that its worker does not know.
func (i *Instance) statusUpdate() StatusUpdate {
	var overlay pod.StatusOverlay
	if i.needsResize() {
		overlay.Resized = i.resize.desired
	}
	if len(i.Sidecars) > 0 {
		overlay.Conditions = append([]corev1.PodCondition{upgradableCondition(i.Sidecars)}, outdatedConditions(i.Sidecars)...)
	}
	if why := i.update.blockedBy; why != nil {
		overlay.UpdateCause = why.Cause
		overlay.Conditions = append(overlay.Conditions, corev1.PodCondition{
			Type: pod.ConditionUpdatePending, Status: corev1.ConditionTrue, Reason: why.Reason, Message: why.Message,
			LastTransitionTime: i.update.since,
		})
	}
	return StatusUpdate{i.Pod.UID, overlay}
}

// upgradableCondition returns the condition SidecarSetUpgradable of a pod.
func upgradableCondition(injections pod.Sidecars) corev1.PodCondition {
	upgradableSets := map[string]bool{}
	cond := corev1.PodCondition{Type: pod.ConditionSidecarSetUpgradable, Status: corev1.ConditionTrue, Reason: "AllSidecarsetUpgradable"}
	var since time.Time
	for name, inj := range injections {
		upgradableSets[name] = len(inj.ImmutableChanges) == 0
		if !upgradableSets[name] {
			cond.Status = corev1.ConditionFalse
			cond.Reason = "UpdateImmutableField"
		}
	}
	for inj := range maps.Values(injections) {
		times := []time.Time{inj.ImmutableSince.Wall}
		if cond.Status == corev1.ConditionTrue { // a later version or a revert made it upgradable
			times = append(times, inj.AssignedAt.Wall)
		} else if len(inj.ImmutableChanges) == 0 {
			continue
		}
		since = slices.MaxFunc(append(times, since), time.Time.Compare)
	}
	cond.LastTransitionTime = metav1.NewTime(since)
	if text, err := json.Marshal(upgradableSets); err == nil {
		cond.Message = string(text)
	}
	return cond
}

// outdatedConditions returns a condition that lists the immutable fields which block an update, if there are any. The
// message format of SidecarSetUpgradable has no place for them.
func outdatedConditions(injections pod.Sidecars) []corev1.PodCondition {
	cond := corev1.PodCondition{Type: pod.ConditionSidecarSetOutdated, Status: corev1.ConditionTrue, Reason: "UpdateImmutableField"}
	var why []string
	for _, name := range slices.Sorted(maps.Keys(injections)) {
		if inj := injections[name]; len(inj.ImmutableChanges) > 0 {
			why = append(why, "SidecarSet "+name+" cannot change "+strings.Join(inj.ImmutableChanges, ", "))
			if at := metav1.NewTime(inj.ImmutableSince.Wall); cond.LastTransitionTime.IsZero() || at.Before(&cond.LastTransitionTime) {
				cond.LastTransitionTime = at
			}
		}
	}
	if len(why) == 0 {
		return nil
	}
	cond.Message = strings.Join(why, "; ") + " while the pod runs"
	return []corev1.PodCondition{cond}
}

// PodEvent returns the effect that records an event of a pod.
func PodEvent(p *corev1.Pod, kind, reason, message string) RecordEvent {
	object := corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: p.Namespace, Name: p.Name, UID: p.UID}
	return RecordEvent{Object: object, Type: kind, Reason: reason, Message: message}
}

func suspensionEvent(p *corev1.Pod, why *pod.SuspendRequest) RecordEvent {
	involuntary := why.Disrupts || why.Reason == ReasonEvicted
	e := PodEvent(p, eventType(involuntary), why.Reason, why.Message)
	e.Annotations = why.Annotations
	return e
}

func eventType(warning bool) string {
	if warning {
		return corev1.EventTypeWarning
	}
	return corev1.EventTypeNormal
}
