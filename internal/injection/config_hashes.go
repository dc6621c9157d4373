package injection

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// ConfigHashesFor returns the current configuration hashes of a revision's containers that would restart on changes in
// a pod. A hash is empty if its ConfigMap or Secret is missing.
func ConfigHashesFor(
	p *corev1.Pod, current pod.Sidecars, revision Version, revisions RevisionIndex, hashConfig pod.ConfigHashFunc,
) pod.ConfigHashes {
	// The values depend on the containers' final form, so inject the revision for a trial.
	setName := revision.Set.Name
	trial := NewInjection(revision.Set, pod.SidecarRevision{Name: revision.Revision}, pod.Timestamp{})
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
	for _, sidecarName := range LongRunningNames(revision.Set) {
		if name := ServingName(trial, sidecarName); slices.Contains(watched, name) {
			hash, running := hashConfig(injected, name), current[setName].Revision
			// The hashes of nodelet 0.1.0 do not cover mounted ConfigMaps. A pod keeps such a hash, so that an upgrade starts no rollout.
			earlier := pod.WithoutMountedFiles(hash)
			hasConfigMaps := earlier != pod.WithoutMountedSecrets(hash)
			if earlier != "" && hasConfigMaps && running.Name == revision.Revision && running.ConfigHashes[sidecarName] == earlier {
				hash = earlier
			}
			out[sidecarName] = hash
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
		case hash != "" || slots.State != pod.HotStable:
			out[name] = hash
		}
	}
	return out
}
