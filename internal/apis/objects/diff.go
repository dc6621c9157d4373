package objects

// Diff returns the objects that only before has, and those that only after has. A source's objects are immutable, so it
// compares pointers and reads no object: an updated object is in both results.
func Diff[T comparable](before, after []T) (removed, added []T) {
	for len(before) > 0 && len(after) > 0 && before[0] == after[0] {
		before, after = before[1:], after[1:]
	}
	for len(before) > 0 && len(after) > 0 && before[len(before)-1] == after[len(after)-1] {
		before, after = before[:len(before)-1], after[:len(after)-1]
	}
	unmatched := make(map[T]bool, len(before))
	for _, o := range before {
		unmatched[o] = true
	}
	for _, o := range after {
		if !unmatched[o] {
			added = append(added, o)
		}
		delete(unmatched, o)
	}
	for _, o := range before {
		if unmatched[o] {
			removed = append(removed, o)
		}
	}
	return removed, added
}
