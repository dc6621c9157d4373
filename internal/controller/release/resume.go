package release

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// Resume records which releases have passed their hooks. It returns the new objects of each source in which a deferred change now
// comes into force, or in which a finishing hook has ended.
func (s *Stage) Resume() (changed []objects.Set) {
	s.recordPassed()
	hasPassed := func(origin string) bool { return !s.workloads.AwaitsHook(origin) }
	hasEnded := func(job apps.Key) bool { return !s.workloads.HookIsRunning(job) }
	for _, name := range slices.Sorted(maps.Keys(s.sources)) {
		src := s.sources[name]
		if slices.ContainsFunc(src.deferred, hasPassed) || slices.ContainsFunc(src.finishing, hasEnded) {
			s.updateInForce(src, contents(&src.inForce), s.workloads.AwaitsHook)
			changed = append(changed, src.inForce)
		}
	}
	return changed
}

// recordPassed adds the versions of each release whose workloads no longer wait for a hook to [Application.Passed].
func (s *Stage) recordPassed() {
	for origin := range s.unpassed {
		app := s.apps[origin]
		switch {
		case app == nil || app.isRemoved():
			s.unpassed.Delete(origin)
		case !s.hasSynced(app.Source): // the workloads have yet to receive the release
		case s.workloads.AwaitsHook(origin):
		default:
			s.unpassed.Delete(origin)
			if app.pass() {
				s.unsaved.Insert(origin)
			}
		}
	}
}
