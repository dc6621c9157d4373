package sidecarset

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// obstacles returns the fields that keep a running pod from another version of its set. An update is whole or does not happen.
func (d *decider) obstacles(m *Member, has pod.Injection, next *kruise.SidecarSet) []string {
	p := part{has: has, base: d.Library.Of(has.Base), now: d.Library.Of(has.Revision), library: d.Library}
	if p.base == nil || p.base == next && p.now == next || d.latest.Set.Spec.UpdateStrategy.Type == kruise.NotUpdate {
		return nil
	}
	var fields []string
	if p.now != next && d.hash(p.now) != d.hash(next) {
		if fields = immutableChanges(p.now, next, d.ext.Scope); len(fields) == 0 {
			fields = newInitContainers(slices.Concat(p.base.Spec.InitContainers, p.now.Spec.InitContainers), next)
		}
	}
	return append(fields, p.changedVolumes(m.Pod, next)...)
}

// newInitContainers names the regular init containers of a set that are not known yet. Its sidecars may depend on them.
func newInitContainers(known []kruise.Container, next *kruise.SidecarSet) (out []string) {
	for _, c := range next.Spec.InitContainers {
		if !kruise.IsNative(c) && !slices.ContainsFunc(known, func(k kruise.Container) bool { return k.Name == c.Name }) {
			out = append(out, fmt.Sprintf("spec.initContainers[%s] (init containers run only in a new pod)", c.Name))
		}
	}
	return out
}

// changedVolumes names the volumes that the sidecars of next use, and that the pod got with another source.
func (p part) changedVolumes(own *corev1.Pod, next *kruise.SidecarSet) (out []string) {
	var had []corev1.Volume
	for _, s := range p.versions() {
		had = append(had, s.Spec.Volumes...)
	}
	used := map[string]bool{}
	for _, name := range upgradable(next) {
		addUsedVolumes(used, &kruise.FindContainer(next, name).Container)
	}
	for _, v := range next.Spec.Volumes {
		named := func(o corev1.Volume) bool { return o.Name == v.Name }
		at := slices.IndexFunc(had, named)
		if at >= 0 && used[v.Name] && !slices.ContainsFunc(own.Spec.Volumes, named) && !apiequality.Semantic.DeepEqual(had[at], v) {
			out = append(out, fmt.Sprintf("spec.volumes[%s]", v.Name))
		}
	}
	return out
}

// immutableChanges returns the fields by which a pod cannot come to a newer version of its set
// while it runs, in their order; none when it can.
func immutableChanges(now, next *kruise.SidecarSet, scope string) []string {
	if scope == kruise.ScopeContainer {
		return unfitWhole(now, next)
	}
	if HashWithoutImage(now) == HashWithoutImage(next) {
		return nil
	}
	out := differing("spec.containers", now.Spec.Containers, next.Spec.Containers)
	out = append(out, differing("spec.initContainers", now.Spec.InitContainers, next.Spec.InitContainers)...)
	if len(out) == 0 {
		out = []string{"spec.containers: their order"} // all that is left
	}
	return out
}

// differing names what differs between two lists of containers, but for the images.
func differing(list string, now, next []kruise.Container) []string {
	var out []string
	byName := func(name string) func(kruise.Container) bool {
		return func(c kruise.Container) bool { return c.Name == name }
	}
	for i := range now {
		if !slices.ContainsFunc(next, byName(now[i].Name)) {
			out = append(out, fmt.Sprintf("%s[%s]: taken away", list, now[i].Name))
		}
	}
	for i := range next {
		at := slices.IndexFunc(now, byName(next[i].Name))
		if at < 0 {
			out = append(out, fmt.Sprintf("%s[%s]: new", list, next[i].Name))
			continue
		}
		before, after := fields(now[at]), fields(next[i])
		for _, name := range sets.List(sets.KeySet(before).Union(sets.KeySet(after))) {
			if name != "image" && !reflect.DeepEqual(before[name], after[name]) {
				out = append(out, fmt.Sprintf("%s[%s].%s", list, next[i].Name, name))
			}
		}
	}
	return out
}

// fields returns a container by the names of its fields.
func fields(c kruise.Container) map[string]any {
	out := map[string]any{}
	if err := json.Unmarshal(kruise.Encode(c), &out); err != nil {
		panic(fmt.Sprintf("cannot decode container %s: %v", c.Name, err)) // a bug in the types
	}
	return out
}

// unfitWhole is unfit where all of a container can change: what remains is its way to
// change.
func unfitWhole(now, next *kruise.SidecarSet) []string {
	var out []string
	for _, c := range slices.Concat(next.Spec.Containers, next.Spec.InitContainers) {
		before := kruise.FindContainer(now, c.Name)
		if before != nil && before.UpgradeStrategy.UpgradeType != c.UpgradeStrategy.UpgradeType {
			out = append(out, fmt.Sprintf("spec.containers[%s].upgradeStrategy.upgradeType", c.Name))
		}
	}
	return out
}
