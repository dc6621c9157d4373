package controller

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// SidecarRevisions returns the revisions of all sets. stored is false if the last attempt to save the revisions failed. It
// implements [podmanager.Controllers].
func (s *sidecars) SidecarRevisions() (revisions injection.RevisionIndex, stored bool) {
	return s.revisions, !s.stored.failed
}

// setsForNewPod returns the sorted names of the sets that a new pod would get. The result is never nil.
func (s *sidecars) setsForNewPod(desired *corev1.Pod) []string {
	pinned := s.pinnedSets(desired)
	allowed := slices.DeleteFunc(slices.Clone(s.active), func(set *kruise.SidecarSet) bool { return pinned.Excludes(set.Name) })
	names := sets.New[string]()
	for _, set := range injection.ForNewPod(allowed, desired, s.node.Namespaces) {
		names.Insert(set.Name)
	}
	for name := range s.histories {
		if pinned.Requires(name) {
			names.Insert(name)
		}
	}
	return sets.List(names)
}

// SidecarsFor returns the sidecars that a new pod would get.
func (s *sidecars) SidecarsFor(desired *corev1.Pod, now pod.Timestamp) (pod.Sidecars, error) {
	var versions []injection.Version
	for _, name := range s.setsForNewPod(desired) {
		if !s.selects(name, desired) {
			versions = append(versions, s.histories[name].Retained(desired))
			continue
		}
		v, err := s.histories[name].RevisionForNewPod(desired, s.pendingRelease(desired))
		if err != nil {
			return nil, err
		}
		versions = append(versions, v)
	}
	return injection.DeriveResourcesAndEnv(desired, injection.NewInjections(versions, now), s.revisions), nil
}

// SidecarDrift describes how the sidecars of a running pod (injections) differ from the sidecars that a new pod would get
// (fresh). It ignores differences that a SidecarSet rollout will resolve, and returns "" if no difference remains.
func (s *sidecars) SidecarDrift(desired *corev1.Pod, injections, fresh pod.Sidecars) string {
	return injection.Drift(injections, fresh, func(set string) bool {
		return s.histories[set].WillUpdate(desired, s.revisions.Of(injections[set].Revision), s.pendingRelease(desired))
	})
}

// SidecarsOfOrphan reconstructs the sidecars of a running pod whose checkpoint is lost. It returns an injection for each set
// that matches the pod and has a container in the pod.
func (s *sidecars) SidecarsOfOrphan(desired *corev1.Pod, o pod.Observation, now pod.Timestamp) pod.Sidecars {
	running := sidecarset.ContainerLookup(func(name string) (pod.Container, bool) {
		c, present := o.Latest(name)
		// A container that the pod declares itself is no evidence of a sidecar with the same name.
		own, _ := pod.Find(&desired.Spec, name)
		isOwn := own != nil && pod.SameHash(c.Hash, pod.ContainerHash(own))
		return c, present && !isOwn
	})
	var present []*kruise.SidecarSet
	for _, set := range s.active {
		if injection.Matches(set, desired, s.node.Namespaces) && running.Has(set) {
			present = append(present, set)
		}
	}
	if len(present) == 0 {
		return nil
	}
	injections := pod.Sidecars{}
	s.editHistories(func(state *historyState) {
		for _, set := range injection.PreferCanaries(present) {
			state.histories[set.Name], injections[set.Name] = state.histories[set.Name].Adopt(running, now)
		}
	})
	return injection.DeriveResourcesAndEnv(desired, injections, s.revisions)
}

// If one set is leaving a running pod while another set is arriving, the user may have renamed the set. The two sets are
// therefore exchanged in one step. That way the pods lose the old sidecar one by one, at the pace of the new set's rollout, and
// a rollback cannot leave a pod with neither set.

// isArriving reports whether an active set selects a running pod that does not have it.
func (s *sidecars) isArriving(set *kruise.SidecarSet, instance *podmanager.Instance) bool {
	_, injected := instance.Sidecars[set.Name]
	return !injected && injection.Matches(set, instance.Desired, s.node.Namespaces) &&
		!injection.ReplacedByCanary(set, s.active, instance.Desired, s.node.Namespaces)
}

// awaitsInjection reports whether an active set is yet to be added to a running pod.
func (s *sidecars) awaitsInjection(set *kruise.SidecarSet, instance *podmanager.Instance) bool {
	return sidecarset.InjectsRunningPods(set) && s.isArriving(set, instance)
}

// awaitsSuccessor reports whether a set that is leaving a pod must stay until another set arrives. A set that is about to be
// added to the running pod counts as a successor. So does a set that has a container of the same name as the leaving set, even
// if only a new pod can get that set.
func (s *sidecars) awaitsSuccessor(name string, instance *podmanager.Instance) bool {
	leaving := s.revisions.Of(instance.Sidecars[name].Revision)
	return slices.ContainsFunc(s.active, func(set *kruise.SidecarSet) bool {
		if !s.isArriving(set, instance) {
			return false
		}
		sharesContainer := leaving != nil && sidecarset.ShareContainer(leaving, set)
		return sidecarset.InjectsRunningPods(set) || sharesContainer
	})
}

// isLeaving reports whether a set is to be removed from a pod: the set no longer selects the pod, its on-delete policy is
// Remove, and the pod's good revision does not require the set.
func (s *sidecars) isLeaving(name string, instance *podmanager.Instance) bool {
	set := cmp.Or(s.find(name), s.revisions.Of(instance.Sidecars[name].Revision))
	return set != nil && kruise.ExtensionOf(set).OnDelete == kruise.DeleteRemove && !s.selects(name, instance.Desired) &&
		!s.pinnedSets(instance.Desired).Requires(name)
}
