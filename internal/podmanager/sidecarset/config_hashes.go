package sidecarset

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// With restart-on-change, the values that a sidecar reads from ConfigMaps and Secrets are part of a pod's revision, and
// a change of values is an update like any other.

// ConfigHashesFor returns the current configuration hashes of a revision's containers that would restart on changes in
// a pod. A hash is empty if its ConfigMap or Secret is missing.
func ConfigHashesFor(
	p *corev1.Pod, current pod.Sidecars, revision Revision, revisions RevisionIndex, hashConfig pod.ConfigHashFunc,
) pod.ConfigHashes {
	// The values depend on the containers' final form, so inject the revision for a trial.
	setName := revision.Set.Name
	trial := newInjection(revision.Set, pod.SidecarRevision{Name: revision.Name}, pod.Timestamp{})
	if existing, ok := current[setName]; ok {
		existing.Revision = trial.Revision
		existing.HotUpgrades = trial.HotUpgrades
		trial = existing
	}
	all := pod.Sidecars{}
	maps.Copy(all, current)
	all[setName] = trial
	injected, err := Inject(p, all, revisions)
	if err != nil {
		return nil // the update reports it
	}

	out := pod.ConfigHashes{}
	watched := pod.RestartsOnChange(injected)
	for _, sidecarName := range longRunningNames(revision.Set) {
		if name := servingName(trial, sidecarName); slices.Contains(watched, name) {
			out[sidecarName] = hashConfig(injected, name)
		}
	}
	return out
}

// MayRestartOnChange is a cheap precondition of ConfigHashesFor: the pod, one of its sets or the given one has the annotation.
func (index RevisionIndex) MayRestartOnChange(p *corev1.Pod, current pod.Sidecars, set *kruise.SidecarSet) bool {
	sets := []*kruise.SidecarSet{set}
	for inj := range maps.Values(current) {
		sets = append(sets, index.Of(inj.Base), index.Of(inj.Revision))
	}
	patches := func(set *kruise.SidecarSet) bool {
		return set != nil && patchPolicies(set)[pod.RestartOnChangeAnnotation] != ""
	}
	return p.Annotations[pod.RestartOnChangeAnnotation] != "" || slices.ContainsFunc(sets, patches)
}

// servingName returns the pod's name for a container of the set.
func servingName(inj pod.Injection, sidecarName string) string {
	if slots, hot := inj.HotUpgrades[sidecarName]; hot {
		return kruise.SlotNames(sidecarName)[slots.Serving]
	}
	return sidecarName
}

// trackConfigHashes records the configuration hashes of containers that have none yet, without restarting them. If the
// set no longer manages the pod, it drops all hashes, and the pod worker handles configuration changes itself.
func (s *podStep) trackConfigHashes() (changed bool) {
	inj := &s.injection
	if !s.pod.StatusCurrent || hotUpgrading(*inj) {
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

// unrecordedConfigHashes returns the hashes of running sidecars that the pod's revision lacks, as in a new pod.
func (s *podStep) unrecordedConfigHashes() pod.ConfigHashes {
	out := pod.ConfigHashes{}
	revision := s.injection.Revision
	for _, sidecarName := range longRunningNames(s.decider.Revisions.Of(revision)) {
		hash := s.pod.Containers[servingName(s.injection, sidecarName)].ConfigHash
		if hash != "" && revision.ConfigHashes[sidecarName] == "" {
			out[sidecarName] = hash
		}
	}
	return out
}

// annotateConfigHashes passes the configuration hash that the rollout has assigned to each sidecar to the pod worker.
// It also expands the name of a sidecar in the restart-on-change annotation to both hot-upgrade containers.
func (in *injector) annotateConfigHashes() {
	text, given := in.out.Annotations[pod.RestartOnChangeAnnotation]
	if !given {
		return
	}
	watched := strings.Split(text, ",")
	assigned := pod.ConfigHashes{}
	for _, set := range in.sets {
		maps.Copy(assigned, set.state.Revision.ConfigHashes)
		for sidecarName, slots := range set.state.HotUpgrades {
			names := kruise.SlotNames(sidecarName)
			if at := slices.Index(watched, sidecarName); at >= 0 {
				watched = slices.Replace(watched, at, at+1, names[:]...)
			}
			delete(assigned, sidecarName)
			maps.Copy(assigned, slotConfigHashes(sidecarName, slots))
		}
	}
	in.annotate(pod.RestartOnChangeAnnotation, strings.Join(watched, ","))
	if len(assigned) > 0 { // keep the hashes that a workload set for its own containers
		in.annotate(pod.ConfigHashAnnotation, strings.TrimSuffix(assigned.String()+","+in.out.Annotations[pod.ConfigHashAnnotation], ","))
	}
}

// slotConfigHashes returns the hashes of a sidecar's slots. An empty hash matches no configuration, so the worker never
// restarts that slot for a change. A slot that is left out restarts for every change.
func slotConfigHashes(sidecarName string, slots pod.Slots) pod.ConfigHashes {
	out := pod.ConfigHashes{}
	for i, name := range kruise.SlotNames(sidecarName) {
		slot := slots.Slot[i]
		switch hash := slot.Revision.ConfigHashes[sidecarName]; {
		case slot.Empty:
			out[name] = ""
		case hash != "" || !isStable(slots.State):
			out[name] = hash
		}
	}
	return out
}
