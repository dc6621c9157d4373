package sidecarset

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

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
