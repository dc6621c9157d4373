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

// describe shows what is new of a pod.
func (m *Manager) describe(c *instance) {
	var d pod.Description
	if c.resizes() {
		d.Resized = c.resize.wanted
	}
	if len(c.sidecars) > 0 {
		d.Conditions = append([]corev1.PodCondition{upgradable(c.sidecars)}, outdated(c.sidecars)...)
	}
	if why := c.update.why; why != nil {
		d.Conditions = append(d.Conditions, corev1.PodCondition{
			Type: pod.ConditionUpdatePending, Status: corev1.ConditionTrue, Reason: why.Reason, Message: why.Message,
			LastTransitionTime: c.update.since,
		})
	}
	m.do(Describe{c.pod.UID, d})
}

// upgradable returns the condition SidecarSetUpgradable of a pod.
func upgradable(has pod.Sidecars) corev1.PodCondition {
	can := map[string]bool{}
	cond := corev1.PodCondition{Type: pod.ConditionSidecarSetUpgradable, Status: corev1.ConditionTrue, Reason: "AllSidecarsetUpgradable"}
	var since time.Time
	for name, of := range has {
		can[name] = len(of.ImmutableChanges) == 0
		if !can[name] {
			cond.Status, cond.Reason = corev1.ConditionFalse, "UpdateImmutableField"
		}
	}
	for of := range maps.Values(has) {
		times := []time.Time{of.ImmutableSince.Wall}
		if cond.Status == corev1.ConditionTrue { // by another version, or because it is wanted no more
			times = append(times, of.Updated.Wall)
		} else if len(of.ImmutableChanges) == 0 {
			continue
		}
		since = slices.MaxFunc(append(times, since), time.Time.Compare)
	}
	cond.LastTransitionTime = metav1.NewTime(since)
	if text, err := json.Marshal(can); err == nil {
		cond.Message = string(text)
	}
	return cond
}

// outdated returns the condition that names the fields which keep a pod from the newest version
// of its sets, if there are any: the message of SidecarSetUpgradable has no place for them.
func outdated(has pod.Sidecars) []corev1.PodCondition {
	cond := corev1.PodCondition{Type: pod.ConditionSidecarSetOutdated, Status: corev1.ConditionTrue, Reason: "UpdateImmutableField"}
	var why []string
	for _, name := range slices.Sorted(maps.Keys(has)) {
		if of := has[name]; len(of.ImmutableChanges) > 0 {
			why = append(why, "SidecarSet "+name+" cannot change "+strings.Join(of.ImmutableChanges, ", "))
			if at := metav1.NewTime(of.ImmutableSince.Wall); cond.LastTransitionTime.IsZero() || at.Before(&cond.LastTransitionTime) {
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
