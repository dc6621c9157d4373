package release

import (
	"slices"
	"time"
)

// An application outlives its manifest, because the file may come back, or may only have been renamed (moves.go).

const (
	// rememberRemovedFor is how long the objects of a removed file count as installed. Some deliveries remove a file before they write
	// its next version.
	rememberRemovedFor = time.Hour
	// removedMax limits the applications that are remembered without a manifest. The application that has been absent longest is
	// forgotten first.
	removedMax = 1000
)

// isRemoved reports whether the manifest of an application is gone.
func (a *Application) isRemoved() bool { return !a.RemovedAt.IsZero() }

// recordRemovals marks the applications whose manifest a delivery removes, and forgets the objects of the files that have been gone
// for rememberRemovedFor.
func (s *Stage) recordRemovals(d *delivery) {
	for origin, app := range s.apps {
		lacksManifest := d.changed.Has(origin) && !d.hasManifest(origin)
		switch {
		case lacksManifest && !app.isRemoved():
			s.keepSurvivors(app, d.installed[origin])
			app.RemovedAt, app.lastObjects = d.now, d.installed[origin]
			app.omitted, app.added, app.ignored, app.Kept = nil, nil, nil, nil
			s.unsaved.Insert(origin)
		case app.lastObjects != nil && d.now.Sub(app.RemovedAt) >= rememberRemovedFor:
			app.lastObjects = nil
		}
	}
}

// RemovedOrigins returns the sorted origins of the applications whose manifest is gone.
func (s *Stage) RemovedOrigins() (origins []string) {
	for origin, app := range s.apps {
		if app.isRemoved() {
			origins = append(origins, origin)
		}
	}
	slices.Sort(origins)
	return origins
}

// forgetOldestRemoved forgets the removed applications beyond removedMax.
func (s *Stage) forgetOldestRemoved() {
	if len(s.apps) <= removedMax {
		return
	}
	oldestFirst := s.RemovedOrigins()
	slices.SortStableFunc(oldestFirst, func(a, b string) int { return s.apps[a].RemovedAt.Compare(s.apps[b].RemovedAt) })
	excess := max(0, len(oldestFirst)-removedMax)
	for _, origin := range oldestFirst[:excess] {
		delete(s.apps, origin)
		s.unsaved.Insert(origin)
	}
}
