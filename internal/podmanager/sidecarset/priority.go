package sidecarset

import (
	"cmp"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/labels"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// byPriority sorts pods by the weights that they have together, the heaviest first, or
// by keys. What was in order stays so among equals.
func byPriority(s *kruise.PriorityStrategy, list []Matched) {
	slices.SortStableFunc(list, func(a, b Matched) int {
		if len(s.WeightPriority) > 0 {
			return cmp.Compare(weight(s.WeightPriority, b.Labels), weight(s.WeightPriority, a.Labels))
		}
		return byKeys(s.OrderPriority, a.Labels, b.Labels)
	})
}

func weight(terms []kruise.WeightTerm, of map[string]string) int64 {
	sum := int64(0)
	for i := range terms {
		if selects(&terms[i].MatchSelector, labels.Set(of)) {
			sum += int64(terms[i].Weight)
		}
	}
	return sum
}

// byKeys orders by the first key that a pod has, and for one key by the number at the
// end of its value, the larger first. A pod with none of them comes before all others.
func byKeys(terms []kruise.OrderTerm, a, b map[string]string) int {
	level := func(of map[string]string) (int, int64) {
		for i, t := range terms {
			if value, has := of[t.OrderedKey]; has {
				return i, trailing(value)
			}
		}
		return -1, 0
	}
	la, na := level(a)
	lb, nb := level(b)
	return cmp.Or(cmp.Compare(la, lb), cmp.Compare(nb, na))
}

// trailing returns the number that a text ends with, 0 for none.
func trailing(text string) int64 {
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
