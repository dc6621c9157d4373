package release

import (
	"time"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// AcceptBuilds records new builds of an origin's tags as a release; see [Application.Builds]. If that changes the objects
// in force, because hooks must run, it returns the new objects of the source.
func (s *Stage) AcceptBuilds(origin string, builds map[string]string, now time.Time) (changed []objects.Set) {
	app := s.apps[origin]
	if app == nil {
		return nil
	}
	if isRelease := app.acceptBuilds(builds, now); !isRelease {
		return nil
	}
	s.unsaved.Insert(origin)
	s.unpassed.Insert(origin)
	if !s.hasSynced(app.Source) {
		return nil
	}
	src := s.sources[app.Source]
	before := src.inForce
	s.updateInForce(src, contents(&before), assumeWaiting)
	if src.inForce.Equal(&before) {
		return nil
	}
	return []objects.Set{src.inForce}
}
