package sidecarset

import (
	"cmp"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/labels"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
)

// byPriority stably sorts pods by descending total weight, or by ordered keys.
func byPriority(strategy *kruise.PriorityStrategy, list []RolloutPod) {
	slices.SortStableFunc(list, func(a, b RolloutPod) int {
		if len(strategy.WeightPriority) > 0 {
			return cmp.Compare(weight(strategy.WeightPriority, b.Labels), weight(strategy.WeightPriority, a.Labels))
		}
		return byKeys(strategy.OrderPriority, a.Labels, b.Labels)
	})
}

func weight(terms []kruise.WeightTerm, podLabels map[string]string) int64 {
	sum := int64(0)
	for i := range terms {
		if injection.Selects(&terms[i].MatchSelector, labels.Set(podLabels)) {
			sum += int64(terms[i].Weight)
		}
	}
	return sum
}

// byKeys compares two pods by their labels. Each pod is ranked by the first key in terms that it has as a label. Among pods with
// the same key, the pod whose label value ends in the higher number comes first. Pods with none of the keys come before all
// others.
func byKeys(terms []kruise.OrderTerm, a, b map[string]string) int {
	level := func(podLabels map[string]string) (int, int64) {
		for i, t := range terms {
			if value, has := podLabels[t.OrderedKey]; has {
				return i, trailingNumber(value)
			}
		}
		return -1, 0
	}
	la, na := level(a)
	lb, nb := level(b)
	return cmp.Or(cmp.Compare(la, lb), cmp.Compare(nb, na))
}

// trailingNumber returns the numeric suffix of text, or 0.
func trailingNumber(text string) int64 {
	from := len(text)
	for from > 0 && text[from-1] >= '0' && text[from-1] <= '9' {
		from--
	}
	n, err := strconv.ParseInt(text[from:], 10, 64)
	if err != nil {
		return 0
	}
	return n
}
