package source

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// An edit that breaks a working reference is rejected like an invalid one. Unlike that, it can become valid through another
// file, so it is kept and judged again after each change.

// ReferenceCheck returns the references that a change of the objects breaks.
type ReferenceCheck func(before, after []objects.Object) []objects.BrokenReference

// reasonBrokenReference is the reason of the problem that an edit breaks a reference.
const reasonBrokenReference = "BrokenReference"

// acceptEdits puts the pending edits into force that break no reference, and rejects the others.
func (s *lastGoodStore) acceptEdits() {
	// Files may be valid only together. So all are tried, and then fewer, without those that have an end of a broken reference.
	group := slices.Sorted(maps.Keys(s.pendingEdits))
	for broken := s.brokenBy(group); len(broken) > 0; broken = s.brokenBy(group) {
		if !slices.ContainsFunc(group, s.hasEndOf(broken)) {
			group = nil
		}
		group = slices.DeleteFunc(group, s.hasEndOf(broken))
	}
	s.accept(group)
	// One end may be in a file whose own edit is harmless.
	for _, name := range slices.Sorted(maps.Keys(s.pendingEdits)) {
		broken := s.brokenBy([]string{name})
		if len(broken) == 0 {
			s.accept([]string{name})
			s.acceptEdits()
			return
		}
		s.holdEdit(name, broken)
	}
}

func (s *lastGoodStore) accept(names []string) {
	for _, name := range names {
		s.put(name, s.pendingEdits[name])
		delete(s.pendingEdits, name)
	}
}

// hasEndOf returns whether the pending edit of an origin has an end of some reference, or a SidecarSet that may be part of one.
func (s *lastGoodStore) hasEndOf(broken []objects.BrokenReference) func(name string) bool {
	return func(name string) bool {
		for i := range s.pendingEdits[name].items {
			ref := objects.Ref(i)
			isEnd := func(b objects.BrokenReference) bool { return b.From == ref || b.To == ref }
			if i.Kind == apis.KindSidecarSet || slices.ContainsFunc(broken, isEnd) {
				return true
			}
		}
		return false
	}
}

// brokenBy returns the references that the pending edits of some origins break together.
func (s *lastGoodStore) brokenBy(names []string) []objects.BrokenReference {
	edited, changesObject, affectsOthers := sets.New[id](), false, false
	for _, name := range names {
		for i, it := range s.pendingEdits[name].items {
			edited.Insert(i)
			if s.origin(name).items[i].value != it.value {
				changesObject = changesObject || len(s.definedIn[i]) > 0 || s.lastGood(i) != nil
				affectsOthers = affectsOthers || affectsOtherPods(i.Kind)
			}
		}
	}
	if s.checkReferences == nil || !changesObject {
		return nil
	}
	// Most edits change only their own pods. The pods of other origins can then excuse a broken reference, but cannot add one, so
	// the usual edit need not read them.
	if !affectsOthers && len(s.brokenAmong(names, func(i id) bool { return edited.Has(i) || affectsOtherPods(i.Kind) })) == 0 {
		return nil
	}
	return s.brokenAmong(names, func(id) bool { return true })
}

// affectsOtherPods reports whether an edit of such an object can break a reference to or from the pods of another origin.
func affectsOtherPods(kind string) bool {
	switch kind {
	case apis.KindService, apis.KindIngress, apis.KindSecret, apis.KindSidecarSet, apis.KindNamespace:
		return true
	}
	return false
}

// brokenAmong checks the pending edits of some origins against those objects in force that include selects.
func (s *lastGoodStore) brokenAmong(names []string, include func(id) bool) []objects.BrokenReference {
	var before, after []objects.Object
	for _, name := range names {
		after = append(after, valuesOf(slices.Collect(maps.Values(s.pendingEdits[name].items)))...)
	}
	for i, origins := range s.definedIn {
		if !include(i) {
			continue
		}
		owner := origins[max(0, slices.Index(origins, s.owner[i]))]
		if o, ok := s.origins[owner].items[i].value.(objects.Object); ok {
			if before = append(before, o); !slices.Contains(names, owner) {
				after = append(after, o)
			}
		}
	}
	for _, items := range s.departed { // they stay in force until the next set, and may be in a renamed file
		before = append(before, valuesOf(items)...)
	}
	slices.SortStableFunc(before, objects.Compare) // for stable messages
	slices.SortStableFunc(after, objects.Compare)
	return s.checkReferences(before, after)
}

// holdEdit keeps the objects of an origin whose pending edit breaks references.
func (s *lastGoodStore) holdEdit(name string, broken []objects.BrokenReference) {
	edit, next := s.pendingEdits[name], *s.origin(name)
	next.invalid = &invalidContent{arrivedAt: s.now, named: sets.KeySet(edit.items), broken: sets.New[id]()}
	for _, b := range broken[:min(len(broken), problemsMax)] {
		next.invalid.problems = append(next.invalid.problems, objects.Problem{
			Origin: name, Reason: reasonBrokenReference, Message: name + ": " + b.Message,
		})
	}
	next.invalid.problems = append(next.invalid.problems, s.heldVolumes(name, slices.Collect(maps.Values(edit.items)))...)
	s.hold(name, &next)
}
