package controller

import (
	"errors"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// insufficientResources means that the additional containers of next do not fit on the node now.
type insufficientResources struct {
	next *corev1.Pod
	why  string
}

func (e insufficientResources) Error() string {
	return "cannot add containers to the running pod: " + e.why
}

// setPodKey identifies a set and a pod.
type setPodKey struct {
	set string
	uid types.UID
}

// blockedUpdate records a sidecar update that could not be applied to a pod, so that the rollout skips the pod instead of
// repeating the update in every step. The record applies only while the pod's manifest is still desired, and the set's latest
// revision is still revision.
type blockedUpdate struct {
	desired  *corev1.Pod
	revision string
	why      string
	next     *corev1.Pod // the pod that did not fit; nil for other causes
	retry    bool        // the node has changed since the failure, so the update may be tried again
}

// blockReason returns why the last sidecar update of a pod failed, or "" if the update can be retried.
func (s *sidecars) blockReason(name string, instance *podmanager.Instance, now pod.Timestamp) string {
	b := s.blocked[setPodKey{name, instance.Pod.UID}]
	if b.retry || b.desired != instance.Desired || b.revision != s.latestRevisionName(name) {
		return ""
	}
	if b.next != nil {
		if s.manager.CannotGrow(instance, b.next) == "" {
			return ""
		}
		s.retryLater(now)
	}
	return b.why
}

// block records a failed sidecar update and reports it once. replan means that the rollout may now choose another pod.
func (s *sidecars) block(name string, instance *podmanager.Instance, err error, now pod.Timestamp) (out []podmanager.Effect, replan bool) {
	b := blockedUpdate{desired: instance.Desired, revision: s.latestRevisionName(name), why: err.Error()}
	if insufficient, ok := errors.AsType[insufficientResources](err); ok {
		b.next = insufficient.next
		s.retryLater(now)
	}
	key := setPodKey{name, instance.Pod.UID}
	old := s.blocked[key]
	s.blocked[key] = b
	sameVersions := old.desired == b.desired && old.revision == b.revision
	stillNoRoom := old.next != nil && b.next != nil // the amounts in the message change whenever other pods do
	reported := sameVersions && (old.why == b.why || stillNoRoom)
	if !reported {
		message := fmt.Sprintf("SidecarSet %s: %v", name, err)
		out = append(out, podmanager.PodEvent(instance.Pod, corev1.EventTypeWarning, podmanager.ReasonInjection, message))
	}
	return out, !reported || old.retry
}

// unblock allows all failed sidecar updates to be retried.
func (s *sidecars) unblock() {
	for key, b := range s.blocked {
		b.retry = true
		s.blocked[key] = b
	}
}

// forget drops the failed updates of a removed pod.
func (s *sidecars) forget(uid types.UID) {
	maps.DeleteFunc(s.blocked, func(k setPodKey, _ blockedUpdate) bool { return k.uid == uid })
}
