package sidecarset

import (
	"maps"

	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// With restart-on-change, the values that a sidecar reads from ConfigMaps and Secrets are part of a pod's revision, and
// a change of values is an update like any other.

// trackConfigHashes records the configuration hash of each container whose hash is not recorded yet, without restarting the
// container. If the set no longer manages the pod, it drops all hashes, and the pod's worker then handles configuration changes
// itself.
func (s *podStep) trackConfigHashes() (changed bool) {
	inj := &s.injection
	if !s.pod.StatusCurrent || hotupgrade.InProgress(*inj) {
		return false
	}
	unrecorded := s.unrecordedConfigHashes()
	amend := func(revision pod.SidecarRevision) pod.SidecarRevision {
		if s.unmanaged {
			return revision.WithoutConfigHashes()
		}
		return revision.WithConfigHashes(unrecorded)
	}
	if amend(inj.Revision).Equal(inj.Revision) {
		return false
	}
	if stayedReady(*inj) {
		inj.LastReadyRevision = amend(inj.LastReadyRevision)
	}
	inj.Revision = amend(inj.Revision)
	inj.HotUpgrades = maps.Clone(inj.HotUpgrades)
	for sidecarName, slots := range inj.HotUpgrades {
		serving := &slots.Slot[slots.Serving]
		serving.Revision = amend(serving.Revision)
		inj.HotUpgrades[sidecarName] = slots
	}
	return true
}

// unrecordedConfigHashes returns the configuration hashes of the running sidecars for which the pod's revision has no hash yet,
// as in a new pod. It also completes a hash of nodelet 0.6.0 with the mounted Secrets, so that their next edit is an update.
func (s *podStep) unrecordedConfigHashes() pod.ConfigHashes {
	out := pod.ConfigHashes{}
	revision := s.injection.Revision
	for _, sidecarName := range injection.LongRunningNames(s.decider.Revisions.Of(revision)) {
		hash := s.pod.Containers[injection.ServingName(s.injection, sidecarName)].ConfigHash
		if hash != "" && revision.ConfigHashes[sidecarName] == "" {
			out[sidecarName] = hash
		}
		complete := s.pod.ConfigHashes[sidecarName]
		lacksSecrets := pod.CoversMountedSecrets(complete) && revision.ConfigHashes[sidecarName] == pod.WithoutMountedSecrets(complete)
		if lacksSecrets && revision.ConfigHashes[sidecarName] != "" && s.decider.isNewest(s.pod, revision) {
			out[sidecarName] = complete
		}
	}
	return out
}
