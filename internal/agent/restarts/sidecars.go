package restarts

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// sidecarRestarts returns the containers that the rollouts of SidecarSets restart in a pod, each with its cause.
func (c change) sidecarRestarts(running, desired *corev1.Pod) (out []string) {
	for _, old := range c.before.setsFor(running) {
		next := named(c.after.sets, old.Name)
		if next == nil || !injection.Matches(next, desired, c.after.namespaces) || !c.rollsOut(old, next, desired) {
			continue
		}
		index := injection.RevisionIndex{injection.RevisionName(old): old, injection.RevisionName(next): next}
		from, to := c.before.revisionOf(old, running, index), c.after.revisionOf(next, desired, index)
		var proviso string
		if sidecarset.Partition(next.Spec.UpdateStrategy.Partition, c.after.matched[next.Name]) > 0 {
			proviso = ", in the pods that its partition does not keep"
		}
		for _, name := range injection.LongRunningNames(next) {
			if kruise.FindContainer(old, name) != nil && !index.KeepsContainer(name, from, to) {
				out = append(out, fmt.Sprintf("container %s for SidecarSet %s%s", name, next.Name, proviso))
			}
		}
	}
	return out
}

// rollsOut reports whether the rollout of a set may bring its next version to a running pod.
func (c change) rollsOut(old, next *kruise.SidecarSet, p *corev1.Pod) bool {
	matched := c.after.matched[next.Name]
	keepsAllPods := matched > 0 && sidecarset.Partition(next.Spec.UpdateStrategy.Partition, matched) >= matched
	return !keepsAllPods && sidecarset.MayUpdate(old, next, p)
}

func (s *snapshot) revisionOf(set *kruise.SidecarSet, p *corev1.Pod, index injection.RevisionIndex) pod.SidecarRevision {
	version := injection.Version{Set: set, Revision: injection.RevisionName(set)}
	return pod.SidecarRevision{Name: version.Revision}.WithConfigHashes(injection.ConfigHashesFor(p, nil, version, index, s.configHash))
}

func named(sets []*kruise.SidecarSet, name string) *kruise.SidecarSet {
	if i := slices.IndexFunc(sets, func(s *kruise.SidecarSet) bool { return s.Name == name }); i >= 0 {
		return sets[i]
	}
	return nil
}
