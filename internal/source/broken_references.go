package source

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// An edit that breaks a working reference is rejected like an invalid one. Unlike that, it can become valid through another
// file, so it is kept and judged again after each change that may repair the reference; see reference_scope.go and
// dropped_claims.go.

// ReferenceCheck returns the references that a change of the objects breaks.
type ReferenceCheck func(before, after []objects.Object) []objects.BrokenReference

// reasonBrokenReference is the reason of the problem that an edit breaks a reference.
const reasonBrokenReference = "BrokenReference"

// acceptEdits puts those of some pending edits into force that break no reference, and rejects the others.
func (s *lastGoodStore) acceptEdits(names []string) {
	// Files may be valid only together. So all are tried, and then fewer, without those that have an end of a broken reference.
	group := slices.Clone(names)
	for _, name := range names {
		s.pendingEdits[name].blockedBy = nil
	}
	for broken := s.brokenBy(group); len(broken) > 0; broken = s.brokenBy(group) {
		size := len(group)
		group = slices.DeleteFunc(group, func(name string) bool { return s.pendingEdits[name].recordEnds(broken) })
		if len(group) == size {
			group = nil
		}
	}
	s.accept(group)
	// One end may be in a file whose own edit is harmless.
	names = slices.DeleteFunc(names, func(name string) bool { return s.pendingEdits[name] == nil })
	for i, name := range names {
		broken := s.brokenBy([]string{name})
		if len(broken) == 0 {
			s.accept([]string{name})
			s.acceptEdits(slices.Delete(names, i, i+1))
			return
		}
		s.rejectEdit(name, broken)
	}
}

func (s *lastGoodStore) accept(names []string) {
	for _, name := range names {
		s.put(name, s.pendingEdits[name])
		delete(s.pendingEdits, name)
	}
}

// recordEnds adds to blockedBy the references of which a pending edit has an end, or a SidecarSet that may be part of them. It
// reports whether there are any.
func (o *origin) recordEnds(broken []objects.BrokenReference) bool {
	known, hasSidecars := len(o.blockedBy), false
	for i := range o.items {
		hasSidecars = hasSidecars || i.Kind == apis.KindSidecarSet
	}
	for _, b := range broken {
		if hasSidecars || o.items[id(b.From)].value != nil || o.items[id(b.To)].value != nil {
			o.blockedBy = append(o.blockedBy, b)
		}
	}
	return len(o.blockedBy) > known
}

// brokenBy returns the references that the pending edits of some origins break together.
func (s *lastGoodStore) brokenBy(names []string) []objects.BrokenReference {
	edited, changesObject := sets.New[id](), false
	var changes []item
	for _, name := range names {
		changes = append(changes, s.pendingChanges(name)...)
		for i, it := range s.pendingEdits[name].items {
			edited.Insert(i)
			changesObject = changesObject || s.origin(name).items[i].value != it.value && (len(s.definedIn[i]) > 0 || s.lastGood(i) != nil)
		}
	}
	if s.checkReferences == nil {
		return nil
	}
	dropped := s.droppedClaims(names)
	switch {
	case len(dropped) > 0, s.unmountsClaim(names): // whether a claim gets a volume depends on all volumes, claims and StatefulSets
		return s.brokenAmong(names, s.usedItems(sets.KeySet(s.definedIn)), dropped)
	case changesObject:
		return s.brokenAmong(names, s.scopeOf(edited, changes), nil)
	}
	return nil
}

// brokenAmong checks the pending edits of some origins against some objects in force. dropped are the claims that the edits remove.
func (s *lastGoodStore) brokenAmong(names []string, scope []item, dropped sets.Set[id]) []objects.BrokenReference {
	var before, after []objects.Object
	for _, name := range names {
		after = append(after, valuesOf(slices.Collect(maps.Values(s.pendingEdits[name].items)))...)
	}
	for _, it := range scope {
		if o, ok := it.value.(objects.Object); ok {
			before = append(before, o)
			if !slices.Contains(names, s.usedOrigin(it.id)) && !dropped.Has(it.id) {
				after = append(after, o)
			}
		}
	}
	for _, items := range s.departed { // they stay in force until the next set, and may be in a renamed file
		before = append(before, valuesOf(items)...)
	}
	slices.SortStableFunc(before, objects.Compare) // for stable messages
	slices.SortStableFunc(after, objects.Compare)
	broken := slices.DeleteFunc(s.checkReferences(before, after), func(b objects.BrokenReference) bool { return b.IsWarning })
	if !slices.ContainsFunc(broken, func(b objects.BrokenReference) bool { return b.From.Kind == apis.KindService }) {
		return broken
	}
	// A targetPort may follow a template that the same scan has just accepted from another file.
	onlyWarned := s.warnedSinceLastSet(before, after)
	return slices.DeleteFunc(broken, func(b objects.BrokenReference) bool { return b.From.Kind == apis.KindService && onlyWarned[b.From] })
}

// warnedSinceLastSet returns the objects whose references get only warnings if all changes since the last set count as one edit.
func (s *lastGoodStore) warnedSinceLastSet(before, after []objects.Object) map[objects.Ref]bool {
	var delivered []objects.Object
	for _, o := range before {
		if old, ok := s.lastGood(id(objects.RefOf(o))).(objects.Object); ok {
			delivered = append(delivered, old)
		}
	}
	onlyWarned := map[objects.Ref]bool{}
	for _, b := range s.checkReferences(delivered, after) {
		soFar, seen := onlyWarned[b.From]
		onlyWarned[b.From] = b.IsWarning && (soFar || !seen)
	}
	return onlyWarned
}

// usedOrigin returns the origin whose definition of an object is in force. The object must be defined.
func (s *lastGoodStore) usedOrigin(i id) string {
	origins := s.definedIn[i]
	return origins[max(0, slices.Index(origins, s.owner[i]))]
}

// rejectEdit keeps the objects of an origin whose pending edit breaks references.
func (s *lastGoodStore) rejectEdit(name string, broken []objects.BrokenReference) {
	edit, next := s.pendingEdits[name], *s.origin(name)
	edit.blockedBy = append(edit.blockedBy, broken...)
	next.invalid = &invalidContent{arrivedAt: s.now, named: sets.KeySet(edit.items), broken: sets.New[id]()}
	for _, b := range broken[:min(len(broken), problemsMax)] {
		next.invalid.problems = append(next.invalid.problems, objects.Problem{
			Origin: name, Reason: reasonBrokenReference, Message: name + ": " + b.Message,
		})
	}
	next.invalid.problems = append(next.invalid.problems, s.rejectedVolumes(name, slices.Collect(maps.Values(edit.items)))...)
	s.rejectAll(name, &next)
}
