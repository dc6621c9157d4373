package activity

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// memoryKillsMax is how many kills are remembered for each container.
const memoryKillsMax = 3

// memoryKill is the exit of a container that the kernel has killed for its memory.
type memoryKill struct {
	exit *pod.Exit
	// limitBytes is the container's memory limit at the time, or 0.
	limitBytes int64
}

// recordMemoryKills remembers the kills in a pod's record. The record is stored, so up to two kills outlast a restart of the agent.
func (t *Tracker) recordMemoryKills(r podsync.Report) {
	for name, c := range r.Record.Containers {
		for _, exit := range []*pod.Exit{c.Previous, c.Exit} {
			if exit == nil || exit.Reason != pod.ReasonOOMKilled {
				continue
			}
			t.update(r.Pod.UID, func(p *podActivity) {
				kills := p.memoryKills[name]
				spec, _ := pod.Find(&r.Pod.Spec, name)
				if spec != nil && !slices.ContainsFunc(kills, func(k memoryKill) bool { return k.exit.ContainerID == exit.ContainerID }) {
					kills = append(kills, memoryKill{exit, spec.Resources.Limits.Memory().Value()})
					p.memoryKills[name] = kills[max(0, len(kills)-memoryKillsMax):]
				}
			})
		}
	}
}

// MemoryKills returns how long ago each container of a pod was last killed for its memory, oldest kill first. It leaves out the kills
// of another version of the container, and those under another memory limit.
func (t *Tracker) MemoryKills(p *corev1.Pod) (ages map[string][]time.Duration) {
	t.update(p.UID, func(activity *podActivity) {
		for name, kills := range activity.memoryKills {
			spec, _ := pod.Find(&p.Spec, name)
			for _, k := range kills {
				if spec == nil || k.limitBytes != spec.Resources.Limits.Memory().Value() || !pod.SameHash(k.exit.Hash, pod.ContainerSpecHash(p, spec)) {
					continue
				}
				if ages == nil {
					ages = map[string][]time.Duration{}
				}
				ages[name] = append(ages[name], k.exit.At.Age(t.now()))
			}
		}
	})
	return ages
}
