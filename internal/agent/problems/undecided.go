package problems

import (
	"slices"
	"sync"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Undecided returns the function that judges a problem which [Find] no longer returns. Usually that means that the problem is over,
// and the result is nil. Otherwise the result is the problem as it stands now, with a cause that says why nodelet cannot tell yet.
func Undecided(s *State) func(agentapi.Problem) *agentapi.Problem {
	a := &attempts{
		State: s, byName: sync.OnceValue(s.newAttempts), inventory: sync.OnceValue(func() *inventory { return newInventory(s) }),
	}
	return a.undecided
}

// attempts is a State with the indexes that all absent problems share. Each index is built at its first use.
type attempts struct {
	*State
	byName    func() map[string]apps.Key
	inventory func() *inventory
}

func (a *attempts) undecided(p agentapi.Problem) *agentapi.Problem {
	isFailure := p.Kind == apps.ProblemReleaseFailed || p.Kind == apps.ProblemJobFailed
	switch key, isTried := a.byName()[p.Object]; {
	case p.Object == objects.GitOrigin && a.AwaitsFirstFetch:
		p.Cause = "nothing has been fetched since the agent started, so nodelet cannot tell yet whether the problem is over"
	case p.Object == "node", !slices.Contains(apps.IgnorableProblemKinds(), p.Kind): // a problem of the node or of a file
		return nil
	case !a.Initialized:
		p.Cause, p.Down = "the agent is starting, so it cannot tell yet whether the problem is over", false
		p.Remedy = "see nodelet status --problems"
	case a.Drained: // no pod runs, so an outage continues
		p.Cause = "the node is drained, so nodelet cannot tell whether the problem is over"
	case isFailure && isTried:
		r := a.inventory().readinessOfObject(key)
		p.Cause = printable.Sentence(r.describe(applicationIsServing), "it has failed, and a new attempt has not succeeded yet")
		p.Down = r.isDown()
		p.Remedy = "wait for that attempt; nodelet status " + p.Object + " shows its progress" // the earlier remedy could interrupt it
	default:
		return nil
	}
	return &p
}

// newAttempts returns the workloads and SidecarSets that are being tried, by the names that their problems have.
func (s *State) newAttempts() map[string]apps.Key {
	byName := map[string]apps.Key{}
	for i := range s.Workloads {
		if w := &s.Workloads[i]; isBeingTried(w) {
			byName[w.Key.String()] = w.Key
		}
	}
	for _, set := range s.SidecarSets {
		if set.Progress.State == sidecarset.StateUpdating {
			key := objects.RefOf(set.Set)
			byName[key.String()] = key
		}
	}
	return byName
}

// isBeingTried reports whether the run of a Job, or the revision of another workload, has yet to show that it works.
func isBeingTried(w *workload.Progress) bool {
	if apps.RunsToCompletion(w.Key.Kind) {
		return apps.RolloutPhase(w.Key.Kind, &w.Status) == apps.RolloutProgressing
	}
	return !isIdle(w) && w.State.Rollout.ReleaseState.IsUndecided()
}
