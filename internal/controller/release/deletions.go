package release

import (
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// A file from which nodelet delete has removed an object looks like a release that lacks the object. So the command also reports its
// deletions. They are stored in the Application until its next upgrade, which lets the command work while the agent is stopped.

// Keeps returns the objects of some deletions that are in force without a manifest.
func (s *Stage) Keeps(deletions []apps.Deletion) (kept []apps.Key) {
	for _, d := range deletions {
		isKept := len(s.unownedNamed(d.Object)) > 0
		for _, app := range s.apps {
			isKept = isKept || app.keeps(d.Object)
		}
		if isKept {
			kept = append(kept, d.Object)
		}
	}
	return kept
}

// Survivors returns the objects that have stayed in force after the deletions of whole files.
func (s *Stage) Survivors(deletions []apps.Deletion) (survivors []apps.Key) {
	for _, d := range deletions {
		if d.Object == (apps.Key{}) {
			survivors = append(survivors, refsOf(s.unownedFrom(d.Origin))...)
		}
	}
	return survivors
}

// Delete records deletions, and returns the new objects of each source that has lost a kept object.
func (s *Stage) Delete(deletions []apps.Deletion, now time.Time) (changed []objects.Set) {
	sources, keepers := sets.New[string](), map[string][]string{} // origins by source
	for _, d := range deletions {
		for _, o := range s.unownedNamed(d.Object) {
			sources.Insert(s.deleteUnowned(o))
		}
		for origin, app := range s.apps {
			isAffected := d.Origin == origin || (d.Origin == "" && app.keeps(d.Object))
			if !isAffected {
				continue
			}
			if app.keeps(d.Object) {
				keepers[app.Source] = append(keepers[app.Source], origin)
			}
			if d.Object == (apps.Key{}) { // the source may not have seen the removal yet
				s.keepSurvivors(app, slices.DeleteFunc(s.installed(), func(o objects.Object) bool { return pod.Origin(o) != origin }))
			}
			app.recordDeletion(d.Object)
			s.unsaved.Insert(origin)
		}
	}
	for _, name := range sets.List(sources.Union(sets.KeySet(keepers))) {
		if src := s.sources[name]; src != nil {
			changed = append(changed, s.applyDeletions(src, sets.New(keepers[name]...), now))
		}
	}
	return append(changed, s.handOver(now)...)
}

// applyDeletions updates and returns the objects in force of a source, after deletions from some origins. A deletion waits for no
// hook.
func (s *Stage) applyDeletions(src *sourceState, origins sets.Set[string], now time.Time) objects.Set {
	before := slices.DeleteFunc(contents(&src.inForce), func(o objects.Object) bool {
		if s.isUnowned(o) {
			return s.unowned[objects.RefOf(o)].IsDeleted
		}
		return origins.Has(pod.Origin(o)) && s.apps[pod.Origin(o)].isDeleted(asDeclared(o))
	})
	s.recordReleases(s.newDelivery(&src.declared, before, origins, now))
	s.updateInForce(src, before, assumeWaiting)
	return src.inForce
}

func (a *Application) recordDeletion(object apps.Key) {
	if object == (apps.Key{}) {
		a.Uninstalled = true
	} else if !slices.Contains(a.Deleted, object) {
		a.Deleted = append(a.Deleted, object)
	}
	a.Kept = slices.DeleteFunc(a.Kept, func(kept objects.Ref) bool { return a.Uninstalled || isNameOf(object, kept) })
}

// hasDeletions reports whether a command has deleted anything since the last upgrade.
func (a *Application) hasDeletions() bool { return a.Uninstalled || len(a.Deleted) > 0 }

func (a *Application) keeps(object apps.Key) bool {
	return !a.isRemoved() && slices.ContainsFunc(a.Kept, func(kept objects.Ref) bool { return isNameOf(object, kept) })
}

func (a *Application) isDeleted(o objects.Object) bool { return a.isDeletedRef(objects.RefOf(o)) }

func (a *Application) isDeletedRef(ref objects.Ref) bool {
	return a.Uninstalled || slices.ContainsFunc(a.Deleted, func(given apps.Key) bool { return isNameOf(given, ref) })
}

func (a *Application) withoutDeleted(list []objects.Object) []objects.Object {
	return slices.DeleteFunc(slices.Clone(list), a.isDeleted)
}

// isNameOf reports whether a name that a command has given means an object. A command omits the namespace of a cluster-scoped kind,
// and the API group of a kind that cannot be confused with a kind that nodelet runs.
func isNameOf(given apps.Key, ref objects.Ref) bool {
	omitsGroup := strings.HasPrefix(ref.Kind, given.Kind+".") && !slices.Contains(apis.Kinds(), given.Kind)
	isSameKind := given.Kind == ref.Kind || omitsGroup
	isSameNamespace := given.Namespace == "" || given.Namespace == ref.Namespace
	return given.Name == ref.Name && isSameKind && isSameNamespace
}
