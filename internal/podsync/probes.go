package podsync

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// probes are those of the pod's containers.
type probes struct {
	targets []pod.ProbeTarget // that were asked for last
	// inherited are the instances that ran before the agent did.
	inherited map[string]bool
}

func newProbes(rec pod.Record) probes {
	p := probes{inherited: map[string]bool{}}
	for _, cr := range rec.Containers {
		if cr.Running != "" {
			p.inherited[cr.Running] = true
		}
	}
	return p
}

// probed takes in results of probes. What they change is published and acted on by the next
// plan, and while a wave is under way at once: a stop that takes its whole grace must not hide
// that another container is ready, or is not. Then only the results are new: what was seen
// since the last plan is not recorded yet.
func (s *Syncer) probed(now pod.Timestamp, results map[string]pod.ProbeResults) {
	for _, id := range slices.Sorted(maps.Keys(results)) {
		s.record = plan.Probed(s.record, s.observed, results[id])
	}
	if len(results) > 0 && s.waves.running {
		s.publish(now)
		s.probe(now)
	}
}

// probedElse reports whether two records hold other results of probes.
func probedElse(a, b pod.Record) bool {
	for name, cr := range b.Containers {
		if a.Containers[name].Probed != cr.Probed {
			return true
		}
	}
	return false
}

// probe asks for the probes that are to run now.
func (s *Syncer) probe(now pod.Timestamp) {
	s.setProbes(plan.Probes(plan.ProbeInput{
		Pod: s.pod, Observed: s.plannedFrom, Record: s.record, HostIPs: s.settings.hostIPs(), Now: now,
	}))
}

func (s *Syncer) setProbes(targets []pod.ProbeTarget) {
	same := slices.EqualFunc(s.probes.targets, targets, func(a, b pod.ProbeTarget) bool {
		return a.ContainerID == b.ContainerID && a.Kind == b.Kind && a.Round == b.Round
	})
	if same {
		return
	}
	for i := range targets {
		targets[i].Inherited = s.probes.inherited[targets[i].ContainerID]
	}
	s.probes.targets = targets
	s.do(Probe{targets})
}
