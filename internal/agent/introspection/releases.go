package introspection

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// SetReleases publishes the releases of an origin. Only the sync loop calls it.
func (v *View) SetReleases(origin string, releases []apps.Release) {
	all := maps.Clone(*v.releases.Load())
	all[origin] = slices.Clone(releases)
	if releases == nil {
		delete(all, origin)
	}
	v.releases.Store(&all)
}

// FailedReleases returns the result of [problems.DescribeFailedReleases]. It does not list the pods unless some rollout has failed.
func (v *View) FailedReleases(s *Snapshot) problems.Failures {
	workloadFailed := func(w workload.Progress) bool {
		return w.Status.Failure != nil || apps.RolloutPhase(w.Key.Kind, &w.Status) == apps.RolloutFailed
	}
	setFailed := func(set controller.SidecarSetView) bool { return set.Progress.Failure != nil }
	if !slices.ContainsFunc(s.Workloads, workloadFailed) && !slices.ContainsFunc(s.SidecarSets, setFailed) {
		return nil
	}
	return problems.DescribeFailedReleases(v.servingState(s, v.PodList(s).Items))
}

// DescribeLatestFailures gives the latest release of each history the wording of its problem, if that release has failed. The stored
// cause says neither what is serving nor what happens next, because both change.
func (v *View) DescribeLatestFailures(histories []apps.History) {
	failures := v.FailedReleases(v.Snapshot())
	for _, h := range histories {
		if latest := &h.Releases[len(h.Releases)-1]; failures[latest.Object] != nil && h.RemovedAt.IsZero() {
			latest.Cause = latest.Object.String() + ": " + failures[latest.Object].Line()
		}
	}
}
