package source

import (
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// An object that leaves its origin is normally deleted. But the object may have moved to a file that is invalid, as when a rename
// comes together with a typo. That file is then the object's heir, and keeps the object's last good version in force.

// deliveryWindow is how long after the arrival of a new, invalid file the removal of another file counts as part of the same delivery.
const deliveryWindow = time.Second

// keepDeparted gives the objects that have left their origins since the last set to their heirs, and rejects the content of each heir.
func (s *lastGoodStore) keepDeparted() {
	departed := s.departed
	s.departed = map[string][]item{}
	for _, from := range slices.Sorted(maps.Keys(departed)) {
		for heir, items := range s.groupByHeir(departed[from], from) {
			next := *s.origins[heir]
			next.inherit(items)
			s.rejectAll(heir, &next)
		}
	}
}

// groupByHeir returns the objects that have left the origin from and must stay in force, by heir. An object that some origin still
// defines needs no heir.
func (s *lastGoodStore) groupByHeir(departed []item, from string) map[string][]item {
	byHeir := map[string][]item{}
	var withoutHeir []item
	var successors []string // the heirs that continue the origin
	for _, it := range departed {
		if s.isDefined(it) {
			continue
		}
		heir := s.heirOf(it.id, from)
		if heir == "" {
			withoutHeir = append(withoutHeir, it)
			continue
		}
		byHeir[heir] = append(byHeir[heir], it)
		if !s.isShared(it.id) {
			successors = append(successors, heir)
		}
	}
	// An edit is rejected whole, so the objects that the same edit has dropped stay too. The first successor by name gets them.
	if len(successors) > 0 {
		first := slices.Min(successors)
		byHeir[first] = append(byHeir[first], withoutHeir...)
	}
	return byHeir
}

// heirOf returns an invalid origin that may define an object which has left the origin from, or "". It prefers an origin that names
// the object.
func (s *lastGoodStore) heirOf(object id, from string) string {
	firstPossible := ""
	for _, name := range slices.Sorted(maps.Keys(s.withProblems)) {
		c := s.withProblems[name].invalid
		if c == nil || name == from {
			continue
		}
		if c.named.Has(object) {
			return name
		}
		mayBeRename := c.isNew && s.now.Sub(c.arrivedAt) < deliveryWindow
		if firstPossible == "" && c.mayBeVersionOf(object, mayBeRename) {
			firstPossible = name
		}
	}
	return firstPossible
}

// heirs returns [objects.Set.Heirs].
func (s *lastGoodStore) heirs() (byObject map[objects.Ref]string) {
	for name, o := range s.withProblems {
		if o.invalid == nil {
			continue
		}
		for _, value := range valuesOf(slices.AppendSeq(slices.Clone(o.upgradeHooks), maps.Values(o.items))) {
			ref := objects.RefOf(value)
			isUsed := s.owner[id(ref)] == name || s.hookOwners[id(ref)] == name
			if isUsed && pod.Origin(value) != name {
				if byObject == nil {
					byObject = map[objects.Ref]string{}
				}
				byObject[ref] = name
			}
		}
	}
	return byObject
}

// confirmRemovals forgets the objects that a command has removed from an origin, so that no invalid origin keeps them in force.
func (s *lastGoodStore) confirmRemovals(name string) {
	delete(s.departed, name)
	s.vanished = slices.DeleteFunc(s.vanished, func(f vanishedFile) bool { return f.name == name })
}
