package release

import (
	"maps"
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

// Keeps returns the objects of some deletions that an application keeps without a manifest.
func (s *Stage) Keeps(deletions []apps.Deletion) (kept []apps.Key) {
	for _, d := range deletions {
		for _, app := range s.apps {
			if app.keeps(d.Object) {
				kept = append(kept, d.Object)
			}
		}
	}
	return kept
}

// Delete records deletions, and returns the new objects of each source that has lost a kept object.
func (s *Stage) Delete(deletions []apps.Deletion, now time.Time) (changed []objects.Set) {
	keepers := map[string][]string{} // origins by source
	for origin, app := range s.apps {
		for _, d := range deletions {
			if d.Origin != origin && (d.Origin != "" || !app.keeps(d.Object)) {
				continue
			}
			if app.keeps(d.Object) {
				keepers[app.Source] = append(keepers[app.Source], origin)
			}
			app.recordDeletion(d.Object)
			s.unsaved.Insert(origin)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(keepers)) {
		if src, origins := s.sources[name], sets.New(keepers[name]...); src != nil {
			before := slices.DeleteFunc(contents(&src.inForce), func(o objects.Object) bool { // a deletion waits for no hook
				return origins.Has(pod.Origin(o)) && s.apps[pod.Origin(o)].isDeleted(asDeclared(o))
			})
			s.number(s.newDelivery(&src.declared, before, origins, now))
			changed = append(changed, s.decide(src, before, nil))
		}
	}
	return changed
}

func (a *Application) recordDeletion(object apps.Key) {
	if object == (apps.Key{}) {
		a.Uninstalled = true
	} else if !slices.Contains(a.Deleted, object) {
		a.Deleted = append(a.Deleted, object)
	}
	a.Kept = slices.DeleteFunc(a.Kept, func(kept objects.Ref) bool { return a.Uninstalled || isNameOf(object, kept) })
}

func (a *Application) keeps(object apps.Key) bool {
	return a.RemovedAt.IsZero() && slices.ContainsFunc(a.Kept, func(kept objects.Ref) bool { return isNameOf(object, kept) })
}

func (a *Application) isDeleted(o objects.Object) bool {
	return a.Uninstalled || slices.ContainsFunc(a.Deleted, func(given apps.Key) bool { return isNameOf(given, objects.RefOf(o)) })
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
