package objects

import "k8s.io/apimachinery/pkg/util/sets"

// Diff returns the objects that only before has, and those that only after has. A source's objects are immutable, so it
// compares pointers and reads no object: an updated object is in both results.
func Diff[T comparable](before, after []T) (removed, added []T) {
	for len(before) > 0 && len(after) > 0 && before[0] == after[0] {
		before, after = before[1:], after[1:]
	}
	for len(before) > 0 && len(after) > 0 && before[len(before)-1] == after[len(after)-1] {
		before, after = before[:len(before)-1], after[:len(after)-1]
	}
	unmatched := sets.New(before...)
	for _, o := range after {
		if !unmatched.Has(o) {
			added = append(added, o)
		}
		unmatched.Delete(o)
	}
	for _, o := range before {
		if unmatched.Has(o) {
			removed = append(removed, o)
		}
	}
	return removed, added
}
