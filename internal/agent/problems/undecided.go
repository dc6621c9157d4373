package problems

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// Undecided is called for a problem that [Find] no longer returns. Usually that means that the problem is over, and the result is
// nil. Otherwise the result is the problem as it stands now, with a cause that says why nodelet cannot tell yet.
func (s *State) Undecided(p agentapi.Problem) *agentapi.Problem {
	isFailure := p.Kind == agentapi.ProblemReleaseFailed || p.Kind == agentapi.ProblemJobFailed
	switch key, isTried := s.newAttemptOf(p.Object); {
	case p.Object == "node", !slices.Contains(apps.IgnorableProblemKinds(), p.Kind): // a problem of the node or of a file
		return nil
	case !s.Initialized:
		p.Cause, p.Down = "the agent is starting, so it cannot tell yet whether the problem is over", false
	case s.Drained: // no pod runs, so an outage continues
		p.Cause = "the node is drained, so nodelet cannot tell whether the problem is over"
	case isFailure && isTried:
		r := newInventory(s).readinessOfObject(key)
		p.Cause, p.Down = sentence(r.describe(applicationIsServing), "it has failed, and a new attempt has not succeeded yet"), r.isDown()
	default:
		return nil
	}
	return &p
}

func (s *State) newAttemptOf(object string) (key apps.Key, isTried bool) {
	for i := range s.Workloads {
		if w := &s.Workloads[i]; w.Key.String() == object {
			return w.Key, isBeingTried(w)
		}
	}
	for _, set := range s.SidecarSets {
		if key = objects.RefOf(set.Set); key.String() == object {
			return key, set.Progress.State == sidecarset.StateUpdating
		}
	}
	return apps.Key{}, false
}

// isBeingTried reports whether the run of a Job, or the revision of another workload, has yet to show that it works.
func isBeingTried(w *workload.Progress) bool {
	if apps.RunsToCompletion(w.Key.Kind) {
		return apps.RolloutPhase(w.Key.Kind, &w.Status) == apps.RolloutProgressing
	}
	return !isIdle(w) && w.State.Rollout.History.IsUndecided()
}
