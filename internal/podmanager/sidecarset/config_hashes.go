package sidecarset

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// With restart-on-change, the values that a sidecar reads from ConfigMaps and Secrets are part of its revision. They
// differ between namespaces, so the set's history cannot hold them. A pod's revision is therefore named
// "REVISION@CONTAINER=HASH,...", and a change of values is an update like any other.
const configHashSeparator = "@"

// ConfigHashes maps a set's containers to the hashes of their configuration.
type ConfigHashes map[string]string

// WithoutConfigHashes returns the revision in the set's history that a pod's revision is based on.
func WithoutConfigHashes(name string) string {
	revision, _, _ := strings.Cut(name, configHashSeparator)
	return revision
}

func configHashesOf(name string) ConfigHashes {
	out := ConfigHashes{}
	_, list, _ := strings.Cut(name, configHashSeparator)
	for item := range strings.SplitSeq(list, ",") {
		if container, configHash, ok := strings.Cut(item, "="); ok {
			out[container] = configHash
		}
	}
	return out
}

// withConfigHashes adds configuration hashes to a revision name. It ignores empty ones.
func withConfigHashes(name string, values ConfigHashes) string {
	if len(values) == 0 {
		return name
	}
	all := configHashesOf(name)
	maps.Copy(all, values)
	maps.DeleteFunc(all, func(_, configHash string) bool { return configHash == "" })
	return strings.TrimSuffix(WithoutConfigHashes(name)+configHashSeparator+all.String(), configHashSeparator)
}

// String returns the values in the format of [pod.ConfigHashAnnotation].
func (v ConfigHashes) String() string {
	var list []string
	for _, container := range slices.Sorted(maps.Keys(v)) {
		list = append(list, container+"="+v[container])
	}
	return strings.Join(list, ",")
}

// formatRevision abbreviates a pod's revision for messages.
func formatRevision(name string) string {
	revision, values, found := strings.Cut(name, configHashSeparator)
	if !found {
		return name
	}
	h := fnv.New32a()
	h.Write([]byte(values))
	return fmt.Sprintf("%s (configuration %08x)", revision, h.Sum32())
}

// ConfigHashesFor returns the current configuration hashes of a revision's containers that would restart on changes in a pod.
func ConfigHashesFor(p *corev1.Pod, inj pod.Sidecars, to Revision, revisions RevisionIndex, hashConfig pod.ConfigHashFunc) ConfigHashes {
	next := NewInjections([]Version{{Set: to.Set, Revision: to.Name}}, pod.Timestamp{})
	for name, existing := range inj {
		if name == to.Set.Name {
			existing.Revision, existing.HotUpgrades = to.Name, next[name].HotUpgrades
		}
		next[name] = existing
	}
	injected, err := Inject(p, next, revisions)
	if err != nil {
		return nil // the update reports it
	}
	out, watched := ConfigHashes{}, pod.RestartsOnChange(injected)
	for _, sidecarName := range longRunningNames(to.Set) {
		if name := servingName(next[to.Set.Name], sidecarName); slices.Contains(watched, name) {
			out[sidecarName] = hashConfig(injected, name)
		}
	}
	return out
}

// MayRestartOnChange is a cheap precondition of ConfigHashesFor, for the effective pod.
func MayRestartOnChange(p *corev1.Pod, s *kruise.SidecarSet) bool {
	return p.Annotations[pod.RestartOnChangeAnnotation] != "" || patchPolicies(s)[pod.RestartOnChangeAnnotation] != ""
}

// servingName returns the pod's name for a container of the set.
func servingName(inj pod.Injection, sidecarName string) string {
	if s, hot := inj.HotUpgrades[sidecarName]; hot {
		return kruise.SlotNames(sidecarName)[s.Serving]
	}
	return sidecarName
}

// targetRevision returns the newest revision with a pod's current configuration hashes. Deleting a ConfigMap or Secret
// does not change them.
func (d *decider) targetRevision(m *PodState) string {
	values := maps.Clone(m.ConfigHashes)
	for sidecarName, configHash := range values {
		if configHash == "" && m.Injection != nil {
			values[sidecarName] = configHashesOf(m.Injection.Revision)[sidecarName]
		}
	}
	return withConfigHashes(d.latest.Name, values)
}

// trackConfigHashes records the configuration hashes of containers that have none yet, without restarting them. If the
// set no longer manages the pod, it drops all hashes, and the pod worker handles configuration changes itself.
func (h *upgradeStep) trackConfigHashes(set *kruise.SidecarSet) (changed bool) {
	inj := &h.injection
	if !h.podState.StatusCurrent || hotUpgrading(*inj) {
		return false
	}
	known, missing := configHashesOf(inj.Revision), ConfigHashes{}
	for _, sidecarName := range longRunningNames(set) {
		if configHash := h.podState.Containers[servingName(*inj, sidecarName)].ConfigHash; configHash != "" && known[sidecarName] == "" {
			missing[sidecarName] = configHash
		}
	}
	rename := func(name string) string { return withConfigHashes(name, missing) }
	if h.unmanaged {
		rename = WithoutConfigHashes
	}
	if rename(inj.Revision) == inj.Revision {
		return false
	}
	if inj.LastReadyRevision == inj.Revision {
		inj.LastReadyRevision = rename(inj.LastReadyRevision)
	}
	inj.Revision, inj.HotUpgrades = rename(inj.Revision), maps.Clone(inj.HotUpgrades)
	for sidecarName, s := range inj.HotUpgrades {
		s.Slot[s.Serving].Revision = rename(s.Slot[s.Serving].Revision)
		inj.HotUpgrades[sidecarName] = s
	}
	return true
}

// annotateConfigHashes passes the configuration hash that the rollout has assigned to each sidecar to the pod worker.
// It also expands the name of a sidecar in the restart-on-change annotation to both hot-upgrade containers.
func (in *injector) annotateConfigHashes() {
	text, given := in.out.Annotations[pod.RestartOnChangeAnnotation]
	if !given {
		return
	}
	watched, assigned := strings.Split(text, ","), ConfigHashes{}
	for _, p := range in.sets {
		maps.Copy(assigned, configHashesOf(p.state.Revision))
		for sidecarName, s := range p.state.HotUpgrades {
			names := kruise.SlotNames(sidecarName)
			if at := slices.Index(watched, sidecarName); at >= 0 {
				watched = slices.Replace(watched, at, at+1, names[:]...)
			}
			delete(assigned, sidecarName)
			for i, slot := range s.Slot {
				if configHash := configHashesOf(slot.Revision)[sidecarName]; slot.Empty {
					assigned[names[i]] = "" // matches no configuration
				} else if configHash != "" || s.Phase != pod.SlotStable {
					assigned[names[i]] = configHash
				}
			}
		}
	}
	in.annotate(pod.RestartOnChangeAnnotation, strings.Join(watched, ","))
	if len(assigned) > 0 { // keep the hashes that a workload set for its own containers
		in.annotate(pod.ConfigHashAnnotation, strings.TrimSuffix(assigned.String()+","+in.out.Annotations[pod.ConfigHashAnnotation], ","))
	}
}

// observeConfigHash compares the configuration of a running container with the current one.
func (s PodView) observeConfigHash(name string, observed pod.Container, out *ContainerState) {
	if !slices.Contains(pod.RestartsOnChange(s.Pod), name) {
		return
	}
	current := s.ConfigHash(s.Pod, name)
	if pod.SameHash(observed.Uses, current) {
		out.ConfigHash = cmp.Or(current, observed.Uses)
		return
	}
	out.ConfigHash, out.ConfigOutdated = observed.Uses, true
	if assigned, _ := pod.RolloutConfigHash(s.Pod, name); assigned == current {
		out.RunsCurrentSpec = false // the worker is about to restart it
	}
}
