package podworkers

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// probeState tracks the probes of a worker's pod.
type probeState struct {
	targets                []ProbeTarget
	startedByPreviousAgent map[string]bool // the IDs of the containers that a previous agent started
	statusDeferred         bool            // see publishStatus
}

func newProbeState(rec Record) probeState {
	p := probeState{startedByPreviousAgent: map[string]bool{}}
	for _, c := range rec.Containers {
		if c.Running != "" {
			p.startedByPreviousAgent[c.Running] = true
		}
	}
	return p
}

// applyProbeResults records results for the next sync.
func (w *podWorker) applyProbeResults(results map[string]pod.ProbeResults) {
	for _, id := range slices.Sorted(maps.Keys(results)) {
		w.podState = plan.ApplyProbeResults(w.podState, w.cache.status, results[id])
	}
}

func (w *podWorker) syncProbes() {
	w.setProbes(plan.Probes(plan.ProbeInput{
		Pod: w.pod, Observed: w.lastSync.status, Record: w.podState, HostIPs: w.config.HostIPs(), Now: w.now,
	}))
}

func (w *podWorker) setProbes(targets []ProbeTarget) {
	unchanged := slices.EqualFunc(w.probes.targets, targets, func(a, b ProbeTarget) bool {
		return a.ContainerID == b.ContainerID && a.Kind == b.Kind && a.Round == b.Round && a.IP == b.IP && a.Provisional == b.Provisional
	})
	if unchanged {
		return
	}
	for i := range targets {
		targets[i].Inherited = w.probes.startedByPreviousAgent[targets[i].ContainerID]
	}
	w.probes.targets = targets
	w.config.Prober.Set(w.pod, targets, w.updates)
}
