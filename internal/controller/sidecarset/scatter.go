package sidecarset

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// wildcardValue is the value of a scatter term that matches every value of the term's label.
const wildcardValue = "*"

// scatter reorders the candidates so that the pods that match a term are spread evenly over the whole rollout, which begins with
// the updated pods. As in OpenKruise, it applies one term after another, the term with the most pods first.
func scatter(terms []kruise.ScatterTerm, updated, candidates []RolloutPod) {
	all := slices.Concat(updated, candidates)
	terms = expandWildcards(terms, all)
	counts := map[kruise.ScatterTerm]int{}
	for _, t := range terms {
		matching, _ := splitByTerm(t, all)
		counts[t] = len(matching)
	}
	slices.SortStableFunc(terms, func(a, b kruise.ScatterTerm) int { return counts[b] - counts[a] })
	for _, t := range terms {
		spread(t, updated, candidates)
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

// spread orders the candidates so that the rollout begins and ends with a matching pod, and the other pods fill the gaps evenly.
// Both groups keep their relative order. As in OpenKruise, a group of one pod changes nothing.
func spread(t kruise.ScatterTerm, updated, candidates []RolloutPod) {
	matching, others := splitByTerm(t, slices.Concat(updated, candidates))
	if len(matching) <= 1 || len(others) <= 1 {
		return
	}
	updatedMatching, updatedOthers := splitByTerm(t, updated)
	nextMatching, nextOther, gaps := len(updatedMatching), len(updatedOthers), len(matching)-1
	for at := range candidates {
		// The i-th matching pod follows i/gaps of the other pods.
		if nextOther*gaps >= nextMatching*len(others) {
			candidates[at] = matching[nextMatching]
			nextMatching++
		} else {
			candidates[at] = others[nextOther]
			nextOther++
		}
	}
}

func splitByTerm(t kruise.ScatterTerm, list []RolloutPod) (matching, others []RolloutPod) {
	for _, p := range list {
		if value, has := p.Labels[t.Key]; has && value == t.Value {
			matching = append(matching, p)
		} else {
			others = append(others, p)
		}
	}
	return matching, others
}
