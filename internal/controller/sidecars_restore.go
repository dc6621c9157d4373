package controller

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// A pod that starts from a good revision of its workload gets the SidecarSets that the good revision had, regardless of which
// sets select the pod now.

// pinnedSets returns the SidecarSets of the good revision that a pod starts from. It returns nil if the pod gets the sets that
// select it now.
func (s *sidecars) pinnedSets(desired *corev1.Pod) *revision.SidecarSets {
	if len(s.histories) == 0 {
		return nil
	}
	return s.workloads.actionOf(desired).Sets
}

// pendingRelease returns the release of a pod's workload if the pod starts from the good revision instead of that release. New
// configuration of the pod's sets may have to wait for the release. The result is nil if there is no such release, or if the
// workload is paused and has not failed.
func (s *sidecars) pendingRelease(desired *corev1.Pod) *sidecarset.Release {
	if s.pinnedSets(desired) == nil {
		return nil
	}
	owner, _ := apps.OwnerOf(desired)
	releaseState, plan := s.workloads.releaseState(owner), s.workloads.plans[owner]
	if releaseState.Failure == nil && plan != nil && plan.Paused {
		return nil
	}
	release := &sidecarset.Release{Workload: owner.String()}
	if releaseState.Published() != nil {
		release.FailedAt = releaseState.Failure.At
	}
	return release
}

// requiredSets returns the sets that the rollback of some workload may inject again. The revisions of those sets are kept even
// after the sets are deleted.
func (s *sidecars) requiredSets() sets.Set[string] {
	out := sets.New[string]()
	for owner := range s.workloads.states {
		maps.Copy(out, s.workloads.releaseState(owner).RequiredSidecarSets())
	}
	return out
}

// awaitsTrialOfRemoval reports whether a pod must keep a set that no longer selects it, because another pod of its workload
// tries running without the set first. The pod keeps the set until that other pod has been available without the set.
func (s *sidecars) awaitsTrialOfRemoval(name string, instance *podmanager.Instance) bool {
	owner, _ := apps.OwnerOf(instance.Desired)
	if !s.workloads.releaseState(owner).Newest().Sets.Requires(name) {
		return false
	}
	for key := range s.pods.ByOwner[owner] {
		if other := s.pods.ActiveInstance(key); other != nil && other.Suspended == nil && !s.selects(name, other.Desired) {
			if _, has := other.Sidecars[name]; !has || key.Compare(instance.Key) > 0 {
				return true
			}
		}
	}
	return false
}

// selects reports whether a set is active and matches a pod.
func (s *sidecars) selects(name string, desired *corev1.Pod) bool {
	set := s.find(name)
	return set != nil && injection.Matches(set, desired, s.node.Namespaces)
}

// exclusion explains why a pod runs without the named set, which the good revision of the pod's workload does not have.
func (s *sidecars) exclusion(name string, desired *corev1.Pod) *sidecarset.Exclusion {
	owner, _ := apps.OwnerOf(desired)
	releaseState := s.workloads.releaseState(owner)
	out := &sidecarset.Exclusion{Reason: "the last good revision of " + owner.String() + " runs without it"}
	if failure := releaseState.Published(); failure != nil && releaseState.Failure.SetVersions[name] != "" {
		out.Failure = failure
		out.Reason = releaseState.Failure.Summary() + "; " + out.Reason
	}
	return out
}

// setNames returns the sorted names of the injected sets. The result is never nil.
func setNames(injections pod.Sidecars) []string { return sets.List(sets.KeySet(injections)) }

// needsNewPodForRetry reports whether a pod must be replaced to retry its workload's release. That is the case if the release
// adds or removes a set, and that set cannot be added to or removed from a running pod.
func (s *sidecars) needsNewPodForRetry(instance *podmanager.Instance) bool {
	if !s.workloads.actionOf(instance.Desired).RetriesSets || instance.Suspended != nil {
		return false
	}
	wanted := s.setsForNewPod(instance.Desired)
	gains := func(name string) bool {
		_, has := instance.Sidecars[name]
		return !has && !sidecarset.InjectsRunningPods(s.find(name))
	}
	loses := func(name string) bool { return !slices.Contains(wanted, name) && !s.isLeaving(name, instance) }
	return slices.ContainsFunc(wanted, gains) || slices.ContainsFunc(setNames(instance.Sidecars), loses)
}

// restoreSidecarSets gives an unready pod the SidecarSets of the good revision that the pod starts from. If it only has to
// remove sets that were added to the running pod, it removes them in place. Otherwise it replaces the pod.
func (m *Manager) restoreSidecarSets(instance *podmanager.Instance) {
	if instance.IsReady() || !instance.IsObserved() || instance.Suspended != nil {
		return
	}
	pinned := m.sidecars.pinnedSets(instance.Desired)
	gained, lost := pinned.Changes(setNames(instance.Sidecars))
	// Ignore a missing set whose revisions could not be read, because a new pod would not get that set either.
	lost = slices.DeleteFunc(lost, func(name string) bool { return m.sidecars.histories[name] == nil })
	if len(gained)+len(lost) == 0 {
		return
	}
	// A set that was injected when the pod was created cannot be removed in place. It may have run init containers, or replaced one
	// of the pod's own containers.
	cameWithPod := func(name string) bool { return !instance.Sidecars[name].IntoRunningPod }
	remaining := maps.Clone(instance.Sidecars)
	maps.DeleteFunc(remaining, func(name string, _ pod.Injection) bool { return pinned.Excludes(name) })
	if inPlace := len(lost) == 0 && !slices.ContainsFunc(gained, cameWithPod); inPlace {
		if err := m.pods.SetSidecars(instance, remaining); err == nil {
			return
		}
	}
	m.pods.Replace(instance, "its last good revision has other SidecarSets")
}
