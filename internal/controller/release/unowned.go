package release

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Unowned is an object that is in force although it belongs to no release: a Secret that has survived the removal of its application,
// or an object from a backup whose manifest has not arrived yet. It stays until a release takes it over, or a command deletes it.
// It does not count as installed, so the next manifest of its origin is still a first install.
type Unowned struct {
	Ref objects.Ref `json:"ref"`
	// IsRestored means that the object comes from a backup of an installed application; see restore.go.
	IsRestored bool `json:"isRestored,omitempty"`
	// IsDeleted means that a command has deleted the object before its source has synced, so that the state file still has it.
	IsDeleted bool `json:"isDeleted,omitempty"`
	// Object is stored with the other objects in force.
	Object objects.Object `json:"-"`
}

func (u Unowned) source() string { return sourceOf(u.Object) }

// SeparateUnowned moves the objects of some stored records out of the stored objects, and returns the complete records. A source must
// not get those objects, because it would deliver them in place of a broken manifest.
func SeparateUnowned(records []Unowned, stored map[string]map[string][]objects.Object) (complete []Unowned) {
	byRef := map[objects.Ref]Unowned{}
	for _, u := range records {
		byRef[u.Ref] = u
	}
	for _, byOrigin := range stored {
		for origin, list := range byOrigin {
			byOrigin[origin] = slices.DeleteFunc(list, func(o objects.Object) bool {
				u, isUnowned := byRef[objects.RefOf(o)]
				u.Object = o
				if isUnowned {
					complete = append(complete, u)
				}
				return isUnowned
			})
		}
		maps.DeleteFunc(byOrigin, func(_ string, list []objects.Object) bool { return len(list) == 0 })
	}
	return complete
}

// LoadUnowned gives a new Stage the result of [SeparateUnowned].
func (s *Stage) LoadUnowned(list []Unowned) {
	for _, u := range list {
		s.unowned[u.Ref] = u
	}
}

// TakeUnowned returns all unowned objects if they have changed since the last call, and so must be saved.
func (s *Stage) TakeUnowned() (list []Unowned, changed bool) {
	if !s.unownedChanged {
		return nil, false
	}
	s.unownedChanged = false
	return s.sortedUnowned(), true
}

func (s *Stage) sortedUnowned() []Unowned {
	return slices.SortedFunc(maps.Values(s.unowned), func(a, b Unowned) int { return objects.Compare(a.Object, b.Object) })
}

// unownedInForce returns the sorted unowned objects that are not deleted, and that match.
func (s *Stage) unownedInForce(matches func(Unowned) bool) (list []objects.Object) {
	for _, u := range s.sortedUnowned() {
		if !u.IsDeleted && matches(u) {
			list = append(list, u.Object)
		}
	}
	return list
}

// survivors returns the unowned objects that have survived the removal of their applications.
func (s *Stage) survivors() []objects.Object {
	return s.unownedInForce(func(u Unowned) bool { return !u.IsRestored })
}

// unownedFrom returns the unowned objects that last belonged to an origin.
func (s *Stage) unownedFrom(origin string) []objects.Object {
	return s.unownedInForce(func(u Unowned) bool { return pod.Origin(u.Object) == origin })
}

func (s *Stage) isUnowned(o objects.Object) bool {
	return len(s.unowned) > 0 && s.unowned[objects.RefOf(o)].Object == o
}

// keepSurvivors makes those objects of a removed application unowned that must stay in force.
func (s *Stage) keepSurvivors(app *Application, installed []objects.Object) {
	for _, o := range app.withoutDeleted(objects.SurvivorsOfUninstall(installed)) {
		s.unowned[objects.RefOf(o)], s.unownedChanged = Unowned{Ref: objects.RefOf(o), Object: o}, true
	}
}

// takeOver ends the unowned objects that the amended manifest of an application replaces, whichever source they come from. As with
// Helm, the manifest's version wins.
func (s *Stage) takeOver(app *Application, manifest []objects.Object) {
	for _, o := range manifest {
		u, isUnowned := s.unowned[objects.RefOf(o)]
		if !isUnowned {
			continue
		}
		changesSource := u.source() != app.Source
		if changesSource {
			s.withdraw(u)
		}
		mayStayOutOfForce := apis.IsUpgradeHook(o.GetAnnotations()) && !slices.Contains(app.added, o)
		switch {
		case !mayStayOutOfForce:
			delete(s.unowned, u.Ref)
			s.unownedChanged = true
		case changesSource: // the object stays until the hook is due, and a hook replaces only an object of its own source
			u.Object = assignedTo(u.Object, app.Source, pod.Origin(u.Object))
			s.unowned[u.Ref], s.unownedChanged = u, true
		}
	}
}

// unownedNamed returns the unowned objects that a command means by a name.
func (s *Stage) unownedNamed(name apps.Key) []objects.Object {
	return s.unownedInForce(func(u Unowned) bool { return isNameOf(name, declaredRef(u.Object)) })
}

// deleteUnowned marks an unowned object as deleted, and returns its source.
func (s *Stage) deleteUnowned(o objects.Object) (source string) {
	u := s.unowned[objects.RefOf(o)]
	u.IsDeleted = true
	s.unowned[u.Ref], s.unownedChanged = u, true
	s.preventReturn(o)
	return u.source()
}

// preventReturn keeps an unowned object from returning with its file.
func (s *Stage) preventReturn(o objects.Object) {
	if app := s.apps[pod.Origin(o)]; app != nil {
		app.lastObjects = without(app.lastObjects, []objects.Object{o})
	}
}

// forgetDeletedUnowned drops the records of a source's deleted objects, once its new objects in force lack them.
func (s *Stage) forgetDeletedUnowned(source string) {
	for ref, u := range s.unowned {
		if u.IsDeleted && u.source() == source {
			delete(s.unowned, ref)
			s.unownedChanged = true
		}
	}
}
