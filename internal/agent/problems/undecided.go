package problems

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// WhyUndecided is called for a problem that [Find] no longer returns. Usually that means that the problem is over, and the result
// is "". Otherwise the result says why nodelet cannot tell yet, for example because the node is drained or a new attempt is still
// running.
func (s *State) WhyUndecided(k Key) string {
	switch {
	case k.Object == "node", !slices.Contains(apps.IgnorableProblemKinds(), k.Kind): // a problem of the node or of a file
		return ""
	case !s.Initialized:
		return "the agent is starting, so it cannot tell yet whether the problem is over"
	case s.Drained:
		return "the node is drained, so nodelet cannot tell whether the problem is over"
	case k.Kind != agentapi.ProblemReleaseFailed && k.Kind != agentapi.ProblemJobFailed:
		return ""
	}
	const newAttempt = "it has failed, and a new attempt has not succeeded yet"
	for i := range s.Workloads {
		if w := &s.Workloads[i]; w.Key.String() == k.Object && isBeingTried(w) {
			return newAttempt
		}
	}
	for _, set := range s.SidecarSets {
		if objects.RefOf(set.Set).String() == k.Object && set.Progress.State == sidecarset.StateUpdating {
			return newAttempt
		}
	}
	return ""
}

// isBeingTried reports whether the run of a Job, or the revision of another workload, has yet to show that it works.
func isBeingTried(w *workload.Progress) bool {
	if apps.RunsToCompletion(w.Key.Kind) {
		return apps.RolloutPhase(w.Key.Kind, &w.Status) == apps.RolloutProgressing
	}
	return !isIdle(w) && w.State.Rollout.History.IsUndecided()
}
