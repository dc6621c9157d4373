package sidecarset

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// wildcardValue is the value of a scatter term that matches every value of the term's label.
const wildcardValue = "*"

// scatter reorders the pods so that those that match a term are spread evenly among the others. It applies one term after
// another. For each term, the matching pods keep their relative order, and so do the other pods.
func scatter(terms []kruise.ScatterTerm, list []RolloutPod) {
	for _, t := range expandWildcards(terms, list) {
		spread(list, func(p RolloutPod) bool {
			value, has := p.Labels[t.Key]
			return has && value == t.Value
		})
	}
}

// expandWildcards replaces each wildcard term with one term per label value, sorted by value.
func expandWildcards(terms []kruise.ScatterTerm, list []RolloutPod) []kruise.ScatterTerm {
	var out []kruise.ScatterTerm
	add := func(t kruise.ScatterTerm) {
		if !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	for _, t := range terms {
		if t.Value != wildcardValue {
			add(t)
			continue
		}
		var values []string
		for i := range list {
			if value, has := list[i].Labels[t.Key]; has {
				values = append(values, value)
			}
		}
		slices.Sort(values)
		for _, value := range slices.Compact(values) {
			add(kruise.ScatterTerm{Key: t.Key, Value: value})
		}
	}
	return out
}

// spread places the selected pods at even intervals.
func spread(list []RolloutPod, selected func(RolloutPod) bool) {
	var in, out []RolloutPod
	for _, p := range list {
		if selected(p) {
			in = append(in, p)
		} else {
			out = append(out, p)
		}
	}
	if len(in) == 0 || len(out) == 0 {
		return
	}
	// The i-th of k selected pods goes to position i*n/k, rounded up.
	n, k := len(list), len(in)
	placed := 0
	for at := range list {
		if placed < k && at*k >= placed*n {
			list[at] = in[placed]
			placed++
			continue
		}
		list[at] = out[at-placed]
	}
}
