package release

import (
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// This file is step 3 of the package comment. It records each changed manifest as a release, after kept.go has amended the manifest.

// recordReleases updates the application of each origin that a delivery changes.
func (s *Stage) recordReleases(d *delivery) {
	// Removals come first, because a new file may continue the application of a file that the same delivery removes.
	s.recordRemovals(d)
	for _, origin := range slices.Sorted(maps.Keys(d.manifests)) {
		s.recordRelease(d, origin)
	}
	s.forgetOldestRemoved()
	s.recordProvenance(d.set.Provenance)
}

// recordProvenance gives each latest release the first commit or ETag that has delivered its manifest. That is usually the delivery
// that has just made the release, but an application that moves to git unchanged gets no new release.
func (s *Stage) recordProvenance(byOrigin map[string]apps.Provenance) {
	for origin, provenance := range byOrigin {
		if app := s.apps[origin]; app != nil && !app.isRemoved() && app.latest().Provenance == (apps.Provenance{}) {
			app.latest().Provenance = provenance
			s.unsaved.Insert(origin)
		}
	}
}

// recordRelease amends the manifest of an origin, and records the result as a release unless it equals the latest release.
func (s *Stage) recordRelease(d *delivery, origin string) {
	installed := s.takeInstalled(d, origin)

	// A rejected file keeps its last release. After a restart of the agent, the source has only those objects of the file that
	// were in force, which must not count as another release.
	if app := s.apps[origin]; app != nil && d.isRejected(origin) {
		app.RemovedAt = time.Time{}
		s.amend(d, origin, installed)
		return
	}

	manifest := d.manifests[origin]
	s.followRename(origin, manifest)
	if s.apps[origin] == nil {
		s.apps[origin] = s.newApplication(manifest, s.stored[d.set.Source][origin])
	}
	app := s.apps[origin]
	app.Source = d.set.Source
	s.inheritPassed(app, manifest)

	amended := s.amend(d, origin, installed)
	if app.accept(amended, s.hasReleasedWorkload(amended), d.now) {
		s.unsaved.Insert(origin)
		s.unpassed.Insert(origin)
	}
}

// newApplication returns the application for a manifest that has no history. stored has the stored objects of the manifest's origin.
func (s *Stage) newApplication(manifest, stored []objects.Object) *Application {
	if !s.hasReleasedWorkload(manifest) {
		return &Application{}
	}
	// The workloads were released by an earlier nodelet version, which kept no history and stored no inactive hook.
	released := slices.Clone(stored)
	for _, o := range manifest {
		if apis.IsUpgradeHook(o.GetAnnotations()) {
			released = append(released, o)
		}
	}
	return &Application{Passed: versionsOf(released)}
}

// hasReleasedWorkload reports whether the node remembers an earlier release of one of a manifest's workloads. Hooks do not count.
func (s *Stage) hasReleasedWorkload(manifest []objects.Object) bool {
	return slices.ContainsFunc(manifest, func(o objects.Object) bool { return !isHook(o) && s.workloads.WasReleased(objects.RefOf(o)) })
}
