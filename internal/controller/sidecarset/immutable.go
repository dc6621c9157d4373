package sidecarset

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// blockingFields returns the fields that prevent updating a running pod to next. An update is never applied in part.
func (d *decider) blockingFields(p *PodState, inj pod.Injection, next *kruise.SidecarSet) []string {
	initial, current := d.Revisions.Of(inj.Base), d.Revisions.Of(inj.Revision)
	unchanged := initial == next && current == next
	if initial == nil || unchanged || !d.updatesPods() {
		return nil
	}
	var fields []string
	if current != next && d.hash(current) != d.hash(next) {
		fields = immutableChanges(current, next, d.options.Scope)
		if len(fields) == 0 {
			fields = newInitContainers(slices.Concat(initial.Spec.InitContainers, current.Spec.InitContainers), next)
		}
	}
	return append(fields, d.Revisions.ChangedVolumes(p.Pod, inj, next)...)
}

// MayUpdate reports whether the rollout of next can update a running pod that was created with the version from. It ignores the
// partition, the gates and the health of the pods, so that the manifests alone decide.
func MayUpdate(from, next *kruise.SidecarSet, p *corev1.Pod) bool {
	strategy := &next.Spec.UpdateStrategy
	if strategy.Type == kruise.NotUpdate || strategy.Paused || !inRollout(strategy, p.Labels) {
		return false
	}
	initial := pod.SidecarRevision{Name: injection.RevisionName(from)}
	changedVolumes := injection.RevisionIndex{initial.Name: from}.ChangedVolumes(p, pod.Injection{Base: initial, Revision: initial}, next)
	changedFields := immutableChanges(from, next, kruise.ExtensionOf(next).Scope)
	return len(changedFields)+len(newInitContainers(from.Spec.InitContainers, next))+len(changedVolumes) == 0
}

// newInitContainers lists the regular init containers of next that are not in known. They block an update, because they cannot
// run in a running pod, and the sidecars of next may depend on them.
func newInitContainers(known []kruise.Container, next *kruise.SidecarSet) (out []string) {
	for _, c := range next.Spec.InitContainers {
		if !kruise.IsNative(c) && !slices.ContainsFunc(known, func(k kruise.Container) bool { return k.Name == c.Name }) {
			out = append(out, fmt.Sprintf("spec.initContainers[%s] (init containers run only in a new pod)", c.Name))
		}
	}
	return out
}

// immutableChanges returns the changed fields that cannot be applied to a running pod, in spec order. The returned texts are
// stored and compared with the next result, so rewording a text makes nodelet report its event again.
func immutableChanges(current, next *kruise.SidecarSet, scope string) []string {
	if scope == kruise.ScopeContainer {
		return changedUpgradeTypes(current, next)
	}
	if injection.HashWithoutImage(current) == injection.HashWithoutImage(next) {
		return nil
	}
	out := diffContainers("spec.containers", current.Spec.Containers, next.Spec.Containers)
	out = append(out, diffContainers("spec.initContainers", current.Spec.InitContainers, next.Spec.InitContainers)...)
	if len(out) == 0 {
		out = []string{"spec.containers: their order"} // the only remaining difference
	}
	return out
}

// diffContainers lists the differences between two lists of containers, ignoring images.
func diffContainers(list string, current, next []kruise.Container) []string {
	var out []string
	byName := func(name string) func(kruise.Container) bool {
		return func(c kruise.Container) bool { return c.Name == name }
	}
	for i := range current {
		if !slices.ContainsFunc(next, byName(current[i].Name)) {
			out = append(out, fmt.Sprintf("%s[%s]: taken away", list, current[i].Name))
		}
	}
	for i := range next {
		at := slices.IndexFunc(current, byName(next[i].Name))
		if at < 0 {
			out = append(out, fmt.Sprintf("%s[%s]: new", list, next[i].Name))
			continue
		}
		before, after := fieldMap(current[at]), fieldMap(next[i])
		for _, name := range sets.List(sets.KeySet(before).Union(sets.KeySet(after))) {
			if name != "image" && !reflect.DeepEqual(before[name], after[name]) {
				out = append(out, fmt.Sprintf("%s[%s].%s", list, next[i].Name, name))
			}
		}
	}
	return out
}

// fieldMap returns the fields of a container by JSON name.
func fieldMap(c kruise.Container) map[string]any {
	out := map[string]any{}
	if err := json.Unmarshal(kruise.Encode(c), &out); err != nil {
		panic(fmt.Sprintf("cannot decode container %s: %v", c.Name, err)) // a bug in the types
	}
	return out
}

// changedUpgradeTypes lists the containers whose upgrade type differs between two versions of a set. With update-scope
// Container, the upgrade type is the only immutable field of a container.
func changedUpgradeTypes(current, next *kruise.SidecarSet) []string {
	var out []string
	for _, c := range slices.Concat(next.Spec.Containers, next.Spec.InitContainers) {
		before := kruise.FindContainer(current, c.Name)
		if before != nil && before.UpgradeStrategy.UpgradeType != c.UpgradeStrategy.UpgradeType {
			out = append(out, fmt.Sprintf("spec.containers[%s].upgradeStrategy.upgradeType", c.Name))
		}
	}
	return out
}
