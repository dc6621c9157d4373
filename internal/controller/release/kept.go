package release

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// This file is step 2 of the package comment. It applies [objects.Upgrade] to each manifest, before the manifest becomes a release.
// The installed objects are objects in force, which the state file has, so a kept object needs no storage of its own.

// Amendment is the part of an [Application] that records how Helm's rules change its latest manifest.
type Amendment struct {
	// Kept has the objects that stay in force although the manifest no longer has them, sorted.
	Kept []objects.Ref `json:"kept,omitempty"`
	// InstallTasks has the Jobs and Pods of the manifest that are install hooks, sorted, including those that the rules ignore.
	InstallTasks []objects.Ref `json:"installTasks,omitempty"`
	// PartlyInstalled means that the first install has left out objects, so that its correction may add install hooks. Up to
	// nodelet 0.5.0, any invalid object of a new file was left out.
	PartlyInstalled bool `json:"partlyInstalled,omitempty"`
	// IsRestoring means that the first install repeats an install from a backup, whose data depends on the restored hooks.
	IsRestoring bool `json:"isRestoring,omitempty"`
	// Deleted has the objects that a command has deleted since the last upgrade. Uninstalled means that it has deleted the whole file.
	Deleted     []objects.Ref `json:"deleted,omitempty"`
	Uninstalled bool          `json:"uninstalled,omitempty"`

	// omitted and added are the objects that Helm's rules remove from the latest manifest, and add to it.
	omitted, added []objects.Object
	// ignored has the install hooks of the latest manifest whose addition or change has no effect.
	ignored []objects.Ref
}

// amend returns the manifest of an origin as Helm's rules change it, and records the changes in the application's [Amendment].
// installed has the objects that the manifest upgrades.
func (s *Stage) amend(d *delivery, origin string, installed []objects.Object) []objects.Object {
	app, manifest := s.apps[origin], d.manifests[origin]

	// The manifest begins the first install, corrects an install that has not succeeded, or is an upgrade.
	beginsInstall := !slices.ContainsFunc(installed, identifiesApplication)
	correctsInstall := !beginsInstall && s.isInstalling(app, installed)
	isInstalling := beginsInstall || correctsInstall

	// An install does not repeat the hooks of workloads that have run before, unless a command has uninstalled those workloads.
	var repeated []objects.Object
	if beginsInstall && !app.Uninstalled {
		repeated = s.repeatedHooks(d, origin)
	}
	next, _ := objects.Diff(manifest, repeated)

	// Restored objects count as installed, so that they keep their versions.
	restored := s.restoredFor(d, origin)
	installed = withoutHidden(installed, restored)
	restored = without(restored, installed)

	// A correction may change the install hooks on which no data depends yet.
	var unused []objects.Ref
	if correctsInstall {
		unused = s.unusedHooks(installed, d.inForce)
	}

	continuesRestore := app.IsRestoring && correctsInstall
	app.IsRestoring = len(restored) > 0 || continuesRestore
	previous := d.withMoves(origin, slices.Concat(installed, restored))

	// Apply Helm's rules.
	upgraded := objects.Upgrade[objects.Object]{
		Installed:    s.members(previous, origin, unused),
		Next:         s.members(next, origin, nil),
		IsInstalling: isInstalling,
		Equal:        func(a, b objects.Object) bool { return a == b || digestOf(a) == digestOf(b) },
	}.Decide()
	kept := s.dropExcessHooks(origin, upgraded.Kept)
	amended := slices.Concat(upgraded.Declared, kept)

	// Record the result. For a rejected file, the source delivers the last good objects. After a restart of the agent those include
	// the kept objects, so they do not show which objects the file lacks.
	app.omitted, app.added = objects.Diff(manifest, amended)
	if d.isRejected(origin) {
		return amended
	}
	app.ignored = refsOf(slices.Concat(repeated, upgraded.Ignored))
	s.takeOver(app, amended)
	isPartlyInstalled := isInstalling && d.omitsInvalid(origin)
	installTasks := slices.DeleteFunc(slices.Clone(manifest), func(o objects.Object) bool { return !isInstallTask(o) })
	if app.recordAmendment(refsOf(kept), refsOf(installTasks), isPartlyInstalled) {
		s.unsaved.Insert(origin)
	}
	return amended
}

// members describes objects for an upgrade, and assigns them to an origin, because they may come from a renamed file or another source.
func (s *Stage) members(list []objects.Object, origin string, unused []objects.Ref) (out []objects.Member[objects.Object]) {
	for _, o := range list {
		ref, value := declaredRef(o), assignedTo(o, s.apps[origin].Source, origin)
		out = append(out, objects.Member[objects.Object]{
			Ref: ref, Annotations: value.GetAnnotations(), Value: value,
			IsPending: s.isPending(s.apps[origin], o), IsUnused: slices.Contains(unused, ref),
		})
	}
	return out
}

// recordAmendment stores the result of an upgrade, and clears the deletions, which the upgrade has carried out. It reports whether
// the application has changed.
func (a *Application) recordAmendment(kept, installTasks []objects.Ref, isPartlyInstalled bool) (changed bool) {
	changed = a.hasDeletions() || !slices.Equal(a.Kept, kept) || !slices.Equal(a.InstallTasks, installTasks) ||
		a.PartlyInstalled != isPartlyInstalled
	a.Kept, a.InstallTasks, a.PartlyInstalled = kept, installTasks, isPartlyInstalled
	a.Deleted, a.Uninstalled = nil, false
	return changed
}

// withAmendments returns a delivered set with the changes that amend has recorded for its applications, and with its unowned objects.
func (s *Stage) withAmendments(set objects.Set) objects.Set {
	var omitted, added []objects.Object
	for _, app := range s.apps {
		if app.Source == set.Source {
			omitted = append(omitted, app.omitted...)
			added = append(added, app.added...)
		}
	}
	slices.SortFunc(added, objects.Compare)
	unowned := s.unownedInForce(func(u Unowned) bool { return u.source() == set.Source })

	remove(&set, omitted)
	for _, o := range slices.Concat(added, unowned) {
		put(&set, o)
	}
	return set
}
