package sidecarset

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// Overlap reports whether there may be a pod that both sets match. Only what is proven
// to exclude each other is apart: two selectors about different labels overlap.
func Overlap(a, b *kruise.SidecarSet) bool {
	return selectorsOverlap(a.Spec.NamespaceSelector, b.Spec.NamespaceSelector) && selectorsOverlap(a.Spec.Selector, b.Spec.Selector)
}

// selectorsOverlap is Overlap for two selectors, of which nil is everything.
func selectorsOverlap(a, b *metav1.LabelSelector) bool {
	left, right := requirements(a), requirements(b)
	for _, l := range left {
		for _, r := range right {
			if l.Key() == r.Key() && exclude(&l, &r) {
				return false
			}
		}
	}
	return true
}

func requirements(s *metav1.LabelSelector) labels.Requirements {
	if s == nil {
		return nil
	}
	parsed, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return nil // validation has refused it
	}
	list, _ := parsed.Requirements()
	return list
}

// exclude reports whether no value of the one label can meet both requirements.
func exclude(a, b *labels.Requirement) bool {
	return absent(a, b) || absent(b, a) || apart(a, b) || covered(a, b) || covered(b, a)
}

// absent: the one asks for the label to be missing, and the other for it to be there.
func absent(a, b *labels.Requirement) bool {
	return a.Operator() == selection.DoesNotExist && (lists(b) || b.Operator() == selection.Exists)
}

// apart: both list values, and have none in common.
func apart(a, b *labels.Requirement) bool {
	return lists(a) && lists(b) && !a.Values().HasAny(b.ValuesUnsorted()...)
}

// covered: the one lists values, and the other forbids all of them.
func covered(a, b *labels.Requirement) bool {
	return lists(a) && b.Operator() == selection.NotIn && b.Values().HasAll(a.ValuesUnsorted()...)
}

// lists reports whether a requirement says which values there may be.
func lists(r *labels.Requirement) bool {
	return slices.Contains([]selection.Operator{selection.In, selection.Equals, selection.DoubleEquals}, r.Operator())
}

// implies reports whether every new pod that gets a is certain to get b too.
func implies(a, b *kruise.SidecarSet) bool {
	return !a.Spec.InjectionStrategy.Paused && !b.Spec.InjectionStrategy.Paused &&
		narrows(a.Spec.NamespaceSelector, b.Spec.NamespaceSelector) && narrows(a.Spec.Selector, b.Spec.Selector)
}

// narrows reports whether each requirement of b follows from one of a.
func narrows(a, b *metav1.LabelSelector) bool {
	for _, r := range requirements(b) {
		if !slices.ContainsFunc(requirements(a), func(l labels.Requirement) bool {
			return l.Equal(r) || l.Key() == r.Key() && lists(&l) &&
				!slices.ContainsFunc(l.ValuesUnsorted(), func(value string) bool { return !r.Matches(labels.Set{l.Key(): value}) })
		}) {
			return false
		}
	}
	return true
}
