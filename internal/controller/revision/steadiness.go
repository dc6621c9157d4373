package revision

// A release that serves between its crashes soon has a moment at which all pods are available. That moment must not complete the
// rollout, because a pipeline would report success, and post-upgrade hooks would run, for a release that is about to fail.

// SteadinessNote says what a rollout waits for while [Result.Unsteady] is not empty.
const SteadinessNote = "the release has crashed, so all pods must stay ready for a minute"

// trackSteadiness returns [Result.Unsteady]. The crash is remembered beyond the trial, because a trial passes while any one pod is
// available, even if another pod keeps crashing.
func (j *judge) trackSteadiness() []string {
	if !j.CrashedAfterServing {
		return nil
	}
	unsteady := names(j.pods(func(p *Pod) bool {
		return p.Reached && !p.Surge && !p.Suspended && (!p.ready() || !j.confirmedAfter(p, p.ReadySince, SteadyPeriod))
	}))
	j.CrashedAfterServing = j.State != Settled || len(unsteady) > 0
	return unsteady
}
