package source

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// An edit must not replace a claim with an empty volume. That reference differs from the others in two ways: it can break through
// the removal of an object, and files on the disk can repair it.

// droppedClaims returns the claims that the pending edits of some origins remove. An edit also replaces each origin from which it
// takes a workload. That origin is the earlier name of a renamed file, whose removal is not checked.
func (s *lastGoodStore) droppedClaims(names []string) sets.Set[id] {
	replaced, edited := sets.New(names...), sets.New[id]()
	for _, name := range names {
		for i := range s.pendingEdits[name].items {
			edited.Insert(i)
			if kindFamily(i.Kind) == apis.KindPod && s.owner[i] != "" {
				replaced.Insert(s.owner[i])
			}
		}
	}
	dropped := sets.New[id]()
	for name := range replaced {
		items := slices.Clone(s.departed[name])
		if o := s.origins[name]; o != nil {
			items = slices.AppendSeq(items, maps.Values(o.items))
		}
		for _, it := range items {
			if it.Kind == objects.Claim && !edited.Has(it.id) && replaced.HasAll(s.definedIn[it.id]...) {
				dropped.Insert(it.id)
			}
		}
	}
	return dropped
}

// unmountsClaim reports whether the pending edits of some origins remove a workload that has claims, or one of its claims.
func (s *lastGoodStore) unmountsClaim(names []string) bool {
	for _, name := range names {
		for _, old := range s.pendingChanges(name) {
			before, _ := old.value.(objects.Object)
			after, _ := s.pendingEdits[name].items[old.id].value.(objects.Object)
			if before == nil || before == after || !objects.UsesClaims(before) {
				continue
			}
			isGone := func(r objects.Ref) bool {
				return r.Kind == objects.Claim && !slices.Contains(objects.ReferencesOfObject(after), r)
			}
			if after == nil || slices.ContainsFunc(objects.ReferencesOfObject(before), isGone) {
				return true
			}
		}
	}
	return false
}

// retryClaimEdits checks the edits again that replace a claim, because the new claim may have got its files.
func (s *lastGoodStore) retryClaimEdits() {
	var names []string
	var changes []item
	for name, edit := range s.pendingEdits {
		if slices.ContainsFunc(edit.blockedBy, func(b objects.BrokenReference) bool { return b.To.Kind == objects.Claim }) {
			names, changes = append(names, name), append(changes, s.pendingChanges(name)...)
		}
	}
	if len(names) > 0 {
		s.acceptEdits(s.editsToRetry(changes, names...))
	}
}
