package release

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// This file is step 1 of the package comment. It finds the origins that a delivery changes, and sorts their objects by origin.

// delivery is a set that a source has delivered, together with the objects that were in force until then.
type delivery struct {
	set *objects.Set
	now time.Time
	// inForce has the objects of the whole source that were in force until the delivery.
	inForce []objects.Object

	// changed has the origins whose objects have changed. An object that moves changes both of its origins. The remaining fields
	// cover only these origins.
	changed sets.Set[string]
	// manifests has the declared objects by origin, and declared has the keys of all those objects.
	manifests map[string][]objects.Object
	declared  sets.Set[objects.Ref]
	// installed has the installed objects by origin, and installedByRef has the same objects by key. Each object has the form in
	// which its manifest declared it, so that it can be compared with the new manifest.
	installed      map[string][]objects.Object
	installedByRef map[objects.Ref]objects.Object
}

// changedOrigins returns the origins of a source whose manifests must be examined, given the objects that a delivery has removed and
// added.
func (s *Stage) changedOrigins(source string, removed, added []objects.Object) sets.Set[string] {
	// After a restart of the agent, any stored origin may have changed.
	changed := sets.KeySet(s.stored[source])
	for _, o := range slices.Concat(removed, added) {
		changed.Insert(pod.Origin(o))
	}
	// An application must give up a kept object that a manifest now declares.
	addedRefs := sets.New(refsOf(added)...)
	for origin, app := range s.apps {
		if app.Source == source && addedRefs.HasAny(app.Kept...) {
			changed.Insert(origin)
		}
	}
	return changed
}

func (s *Stage) newDelivery(set *objects.Set, inForce []objects.Object, changed sets.Set[string], now time.Time) *delivery {
	d := &delivery{
		set: set, now: now, inForce: inForce, changed: changed,
		manifests: map[string][]objects.Object{}, declared: sets.New[objects.Ref](),
		installed: map[string][]objects.Object{}, installedByRef: map[objects.Ref]objects.Object{},
	}
	for _, o := range declaredIn(set) {
		if origin := pod.Origin(o); changed.Has(origin) {
			d.manifests[origin] = append(d.manifests[origin], o)
			d.declared.Insert(objects.RefOf(o))
		}
	}
	for _, o := range inForce {
		if origin := pod.Origin(o); changed.Has(origin) && s.countsAsInstalled(o) {
			installed := asDeclared(o)
			d.installed[origin] = append(d.installed[origin], installed)
			d.installedByRef[objects.RefOf(installed)] = installed
		}
	}
	return d
}

// countsAsInstalled reports whether the next manifest upgrades an object in force. Skipped hooks, unowned objects, and objects that
// a command has deleted do not count.
func (s *Stage) countsAsInstalled(o objects.Object) bool {
	if apps.IsSkippedHook(o) || s.isUnowned(o) {
		return false
	}
	app := s.apps[pod.Origin(o)]
	isDeleted := app != nil && app.isDeleted(asDeclared(o))
	return !isDeleted
}

// hasManifest reports whether a changed origin still declares an object.
func (d *delivery) hasManifest(origin string) bool { return d.manifests[origin] != nil }

// isRejected reports whether the source has delivered the last good objects of an origin in place of its content.
func (d *delivery) isRejected(origin string) bool {
	return slices.ContainsFunc(d.set.Problems, func(p objects.Problem) bool { return p.Origin == origin && p.KeptLastGood })
}

// omitsInvalid reports whether the source has left out a workload of an origin, because all workloads together exceed its limit.
func (d *delivery) omitsInvalid(origin string) bool {
	return slices.ContainsFunc(d.set.Problems, func(p objects.Problem) bool {
		return p.Origin == origin && !p.IsInformational() && p.Reason != objects.ReasonDuplicate
	})
}
