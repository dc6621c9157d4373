package sidecarset

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// everyValue stands for each value that a label has.
const everyValue = "*"

// scatter spreads the pods of each term evenly among the others, one term after the
// other; what was in order stays so within a term and outside of it.
func scatter(terms []kruise.ScatterTerm, list []Matched) {
	for _, t := range expand(terms, list) {
		spread(list, func(m Matched) bool {
			value, has := m.Labels[t.Key]
			return has && value == t.Value
		})
	}
}

// expand replaces the terms for every value by one for each, ordered by value.
func expand(terms []kruise.ScatterTerm, list []Matched) []kruise.ScatterTerm {
	var out []kruise.ScatterTerm
	add := func(t kruise.ScatterTerm) {
		if !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	for _, t := range terms {
		if t.Value != everyValue {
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

// spread puts the pods that are meant at even distances.
func spread(list []Matched, meant func(Matched) bool) {
	var in, out []Matched
	for _, m := range list {
		if meant(m) {
			in = append(in, m)
		} else {
			out = append(out, m)
		}
	}
	if len(in) == 0 || len(out) == 0 {
		return
	}
	// The i-th of k among n is due when i/k of the places are taken.
	n, k := len(list), len(in)
	placed := 0
	for at := range list {
		if placed < k && at*k >= placed*n {
			list[at], placed = in[placed], placed+1
			continue
		}
		list[at] = out[at-placed]
	}
}
