package introspection

import (
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// Scrape counts the node for the metrics. Pods that somebody else left in the runtime
// are not in it.
func (v *View) Scrape() metrics.State {
	s := metrics.State{
		Containers: map[string]int{}, Working: map[metrics.Working]int{}, Waits: map[string]int{}, Sources: map[string]metrics.Source{},
		PullsWaiting: v.Runtime.PullsWaiting(), Pulls: map[string]metrics.Pull{}, Listed: v.PLEG.Health().Relisted,
	}
	for image, sample := range v.Images.Progress() {
		s.Pulls[image] = metrics.Pull{DoneBytes: sample.DoneBytes, TotalBytes: sample.TotalBytes}
	}
	for _, source := range v.sourceStates() {
		s.Sources[source.Name] = metrics.Source{Pods: source.Pods, Problems: len(source.Problems)}
		s.Desired += source.Pods
	}
	for _, r := range v.Cache.Pending() {
		countWaits(&s, r)
	}
	for _, r := range v.Cache.Started() {
		countWaits(&s, r)
		if !status.Terminal(r.Status.Phase) {
			s.Active++
		}
		if newest, ok := r.Observed.Newest(); ok && newest.Ready {
			s.RunningPods++
		}
		for _, c := range r.Observed.Containers {
			s.Containers[c.State.String()]++
		}
		s.Working[working(r)]++
	}
	return s
}

func countWaits(s *metrics.State, r *podsync.Report) {
	for _, w := range r.Waits {
		s.Waits[w.Reason]++
	}
}

// working returns where a pod is, in the words of the kubelet.
func working(r *podsync.Report) metrics.Working {
	w := metrics.Working{Lifecycle: "sync", Config: "desired"}
	switch r.Phase {
	case pod.PhaseSyncing:
	case pod.PhaseTerminating:
		w.Lifecycle = "terminating"
	case pod.PhaseTerminated, pod.PhaseFinished:
		w.Lifecycle = "terminated"
	}
	if r.Deletion != nil {
		w.Config = "orphan"
	}
	return w
}
