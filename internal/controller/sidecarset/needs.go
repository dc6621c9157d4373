package sidecarset

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// Injectable returns the revisions that new pods can get: the latest revision, the good revisions, and the revision that the
// injection strategy of set pins.
func (h History) Injectable(set *kruise.SidecarSet) (out []*kruise.SidecarSet) {
	for i, r := range h {
		if i == len(h)-1 || h.isGood(r.Name) {
			out = append(out, r.Set)
		}
	}
	if pinned, err := h.pinned(set.Spec.InjectionStrategy.Revision); err == nil && pinned != nil {
		out = append(out, pinned.Set)
	}
	return out
}

// ColdUpgradedContainers returns the new specs of the containers that must restart to update a pod to a revision.
func ColdUpgradedContainers(index injection.RevisionIndex, current, target pod.SidecarRevision) []corev1.Container {
	var out []corev1.Container
	for _, name := range injection.LongRunningNames(index.Of(target)) {
		c := kruise.FindContainer(index.Of(target), name)
		if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade && !index.KeepsContainer(name, current, target) {
			out = append(out, c.Container)
		}
	}
	return out
}

// TakesDown reports whether the set's rollout has taken a pod down. A cold upgrade takes a pod down, and so does adding the set
// to a running pod. The pod counts as down until it has been available with the new revision.
func TakesDown(index injection.RevisionIndex, inj pod.Injection) bool {
	switch {
	case stayedReady(inj) || index.Of(inj.Revision) == nil:
		return false
	case inj.LastReadyRevision.IsZero():
		return inj.IntoRunningPod
	}
	return len(ColdUpgradedContainers(index, inj.LastReadyRevision, inj.Revision)) > 0
}

// InjectsRunningPods reports whether the rollout of a set adds it to the running pods that it selects.
func InjectsRunningPods(set *kruise.SidecarSet) bool {
	return set.Annotations[kruise.AnnotationExistingPods] == kruise.PodsInject && !set.Spec.InjectionStrategy.Paused &&
		set.Spec.UpdateStrategy.Type != kruise.NotUpdate && len(newInitContainers(nil, set)) == 0
}

// ShareContainer reports whether two sets have a long-running container of the same name.
func ShareContainer(a, b *kruise.SidecarSet) bool {
	return slices.ContainsFunc(injection.LongRunningNames(a), func(name string) bool { return kruise.FindContainer(b, name) != nil })
}
