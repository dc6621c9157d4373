package release

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Users rename, split and merge their files. A source reports only that objects have left one origin and have appeared in another.
// This file recognizes those objects, so that a move neither repeats an install nor loses the history.

// identifiesApplication reports whether an object shows that two files are versions of one application. An object that unrelated
// files may share, such as a Namespace, does not.
func identifiesApplication(o objects.Object) bool { return !apis.IsShared(apis.KindOf(o), o) }

// continuesIn reports whether a manifest is another version of an application's file. If the file was split, the application
// continues in a part that has one of its workloads.
func (a *Application) continuesIn(manifest []objects.Object) bool {
	hasWorkloads := len(a.Versions) > 0
	return slices.ContainsFunc(manifest, func(o objects.Object) bool {
		if hasWorkloads && templateOf(o) == nil {
			return false
		}
		return identifiesApplication(o) && a.latestReleaseHas(o)
	})
}

// latestReleaseHas reports whether the latest release has some version of an object.
func (a *Application) latestReleaseHas(o objects.Object) bool { return a.Digests[nameOf(o)] != "" }

// followRename moves a removed application to an origin whose manifest continues it. If several applications qualify, including the
// origin's own application, the application with the highest release number wins.
func (s *Stage) followRename(origin string, manifest []objects.Object) {
	for _, oldOrigin := range s.RemovedOrigins() {
		if oldOrigin == origin {
			continue
		}
		removed, current := s.apps[oldOrigin], s.apps[origin]
		hasLongerHistory := current == nil || current.hasOnlySharedObjects() || removed.latest().Number > current.latest().Number
		if hasLongerHistory && removed.continuesIn(manifest) {
			s.apps[origin] = removed
			delete(s.apps, oldOrigin)
			s.unsaved.Insert(oldOrigin)
		}
	}
}

// hasOnlySharedObjects reports whether an application has one release, in which nothing identifies it. A source can deliver the
// Namespace of a renamed file early, while the other objects still belong to the old name.
func (a *Application) hasOnlySharedObjects() bool {
	return len(a.Releases) == 1 && a.latest().ManifestDigest == ManifestDigest(nil)
}

// inheritPassed copies the versions of a manifest that have passed in other applications, so that a workload that moves here from
// another file does not count as new, and runs no hook.
func (s *Stage) inheritPassed(app *Application, manifest []objects.Object) {
	mayRunHooks := slices.ContainsFunc(manifest, isHook) && s.hasReleasedWorkload(manifest)
	if !mayRunHooks {
		return
	}
	missing := sets.New(versionsOf(manifest)...).Delete(app.Passed...)
	for _, other := range s.apps {
		inherited := missing.Intersection(sets.New(other.Passed...))
		app.Passed = append(sets.List(inherited), app.Passed...)
		missing = missing.Difference(inherited)
	}
}

// takeInstalled returns the objects that a manifest upgrades: the installed objects of its origin, and the last objects of each
// removed file that it continues. The removed files give up those objects, so that only one manifest gets them.
func (s *Stage) takeInstalled(d *delivery, origin string) []objects.Object {
	installed, manifest := d.installed[origin], d.manifests[origin]
	for _, oldOrigin := range s.RemovedOrigins() {
		removed := s.apps[oldOrigin]
		isContinued := len(removed.lastObjects) > 0 && removed.continuesIn(manifest)
		if !isContinued {
			continue
		}
		lastObjects := removed.withoutDeleted(removed.lastObjects)
		removed.lastObjects = nil

		wasRemovedEarlier := d.installed[oldOrigin] == nil
		workloadsWereForgotten := len(removed.Versions) > 0 && !s.hasReleasedWorkload(manifest)
		if wasRemovedEarlier && workloadsWereForgotten { // the manifest is a new install
			continue
		}
		// Another file may have defined some of these objects in the meantime.
		declaredElsewhere := slices.DeleteFunc(declaredIn(d.set), func(o objects.Object) bool { return pod.Origin(o) == origin })
		inherited := without(lastObjects, slices.Concat(installed, declaredElsewhere))
		installed = slices.Concat(installed, inherited)
	}
	return installed
}

// withMoves returns the installed objects of an origin with the hooks that have moved here from another file, and without the
// objects that have moved to another file.
func (d *delivery) withMoves(origin string, installed []objects.Object) []objects.Object {
	installed = slices.Clone(installed)
	declaredHere := sets.New[objects.Ref]()
	for _, o := range d.manifests[origin] {
		declaredHere.Insert(objects.RefOf(o))
		old := d.installedByRef[objects.RefOf(o)]
		hasMovedHere := old != nil && pod.Origin(old) != origin
		if hasMovedHere && isHook(o) {
			installed = with(installed, old)
		}
	}
	hasMovedAway := func(o objects.Object) bool {
		return d.declared.Has(objects.RefOf(o)) && !declaredHere.Has(objects.RefOf(o))
	}
	return slices.DeleteFunc(installed, hasMovedAway)
}

// assignedTo returns an object with the annotations that assign it to a source and an origin. It copies the object only if they change.
func assignedTo(o objects.Object, source, origin string) objects.Object {
	if sourceOf(o) == source && pod.Origin(o) == origin {
		return o
	}
	moved := objects.Copy(o)
	moved.SetAnnotations(apps.Merge(moved.GetAnnotations(), map[string]string{pod.SourceAnnotation: source, pod.OriginAnnotation: origin}))
	return moved
}
