package source

import (
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis"
)

// Some deliveries remove the files before they write the new ones. If a file then comes back invalid, its last good objects
// return with it. They are kept in memory only.
const (
	rememberVanishedFor = time.Hour
	// vanishedMax limits the remembered files. The one that has been absent longest is forgotten first.
	vanishedMax = 1000
)

// vanishedFile has the last good objects of a file that was removed.
type vanishedFile struct {
	name         string
	items        map[id]item
	upgradeHooks []item
	at           time.Time
}

func (s *lastGoodStore) rememberVanished(name string) {
	if o := s.origin(name); len(o.items) > 0 {
		s.vanished = append(s.vanished, vanishedFile{name, o.items, o.upgradeHooks, s.now})
		s.vanished = s.vanished[max(0, len(s.vanished)-vanishedMax):]
	}
}

// pruneVanished forgets the files that have expired, or whose objects are defined again.
func (s *lastGoodStore) pruneVanished() {
	s.vanished = slices.DeleteFunc(s.vanished, func(f vanishedFile) bool {
		for i := range f.items {
			if len(s.definedIn[i]) > 0 && !s.isShared(i) {
				return true
			}
		}
		return s.now.Sub(f.at) >= rememberVanishedFor
	})
}

// revived returns the objects of the vanished files that invalid content may be a version of.
func (s *lastGoodStore) revived(name string, c *invalidContent) (out []item) {
	s.pruneVanished()
	for _, f := range slices.Backward(s.vanished) { // the newest version of an object comes first
		ids := slices.Collect(maps.Keys(f.items))
		related := f.name == name || slices.ContainsFunc(ids, func(i id) bool { return c.named.Has(i) && apis.WorkloadKind(i.Kind) != "" })
		if related || slices.ContainsFunc(ids, func(i id) bool { return c.mayBeVersionOf(i, false) }) {
			out = append(slices.AppendSeq(out, maps.Values(f.items)), f.upgradeHooks...)
			continue
		}
		for i, it := range f.items { // a valid Secret, say, does not show that the rest of the file returns
			if c.named.Has(i) && !apis.IsShared(i.Kind, it.value) {
				out = append(out, it)
			}
		}
	}
	return slices.DeleteFunc(out, s.isDefined) // a shared one has stayed in force
}

// itemsBeforeAbsence returns the last good objects of a file, also if it is just coming back.
func (s *lastGoodStore) itemsBeforeAbsence(name string) map[id]item {
	items := s.origin(name).items
	for _, f := range slices.Backward(s.vanished) {
		if len(items) == 0 && f.name == name {
			items = f.items
		}
	}
	return items
}
