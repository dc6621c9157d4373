package plan

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Probed returns the record with results about one container instance folded
// in. It ignores results about an instance whose successor has started (INV-10).
func Probed(rec pod.Record, o pod.Observation, v pod.ProbeResults) pod.Record {
	about, ok := o.ByID(v.ContainerID)
	if !ok || lastStarted(o, about.Name).ID != about.ID {
		return rec
	}
	cr := rec.Container(about.Name)
	merged := cr.Probed.Merge(v)
	if merged == cr.Probed {
		return rec
	}
	cr.Probed = merged
	rec = rec.Clone()
	rec.SetContainer(about.Name, cr)
	return rec
}

// ProbeInput is everything that the choice of probes depends on.
type ProbeInput struct {
	Pod      *corev1.Pod
	Observed pod.Observation
	Record   pod.Record
	// HostIPs are the addresses of the node, primary first.
	HostIPs []string
	Now     pod.Timestamp
}

// Probes returns the probes that are to run now, in spec order. A container is
// probed while it runs, other than for its start only once that has succeeded,
// and no longer for what was decided. While the pod ends, only
// its readiness is told.
func Probes(in ProbeInput) []pod.ProbeTarget {
	if in.Record.Phase > pod.PhaseTerminating {
		return nil
	}
	var targets []pod.ProbeTarget
	for _, list := range [][]corev1.Container{in.Pod.Spec.InitContainers, in.Pod.Spec.Containers} {
		for i := range list {
			if c := &list[i]; pod.HasProbes(c) {
				targets = slices.Concat(targets, in.of(c), in.handover(c))
			}
		}
	}
	return targets
}

// of returns the probes that are to run on one container.
func (in *ProbeInput) of(c *corev1.Container) []pod.ProbeTarget {
	inst, _ := in.Observed.Latest(c.Name)
	if inst.State != pod.StateRunning {
		return nil
	}
	cr := in.Record.Container(c.Name)
	v := cr.Probed
	if v.ContainerID != inst.ID {
		v = pod.ProbeResults{ContainerID: inst.ID}
	}
	// One that is being stopped may fail for that: it is not to be judged again.
	staying := in.Record.Stop == nil && cr.Replacing != inst.ID && cr.PreStop.ContainerID != inst.ID
	var kinds []pod.ProbeKind
	switch {
	case c.StartupProbe != nil && v.Startup != pod.Passed:
		if staying && v.Startup == pod.NoResult {
			kinds = append(kinds, pod.Startup)
		}
	default:
		if c.LivenessProbe != nil && staying && v.Liveness != pod.Failed {
			kinds = append(kinds, pod.Liveness)
		}
		if c.ReadinessProbe != nil {
			kinds = append(kinds, pod.Readiness)
		}
	}
	targets := make([]pod.ProbeTarget, 0, len(kinds))
	for _, kind := range kinds {
		targets = append(targets, pod.ProbeTarget{
			Container: c, ContainerID: inst.ID, Kind: kind, IP: Address(in.Pod, &in.Record, in.HostIPs), Age: in.age(inst), Known: v.Of(kind),
		})
	}
	return targets
}

// handover returns the Handover probe of a slot, if its SidecarSet asks for one.
func (in *ProbeInput) handover(c *corev1.Container) []pod.ProbeTarget {
	inst, _ := in.Observed.Latest(c.Name)
	round := pod.OrderFor(in.Pod, c).ProbeRound
	requested := in.Record.Stop != nil || in.Record.Suspension != nil || in.Record.Restart.Begun(c.Name)
	if round == 0 || inst.State != pod.StateRunning || requested {
		return nil
	}
	ip := Address(in.Pod, &in.Record, in.HostIPs)
	return []pod.ProbeTarget{{Container: c, ContainerID: inst.ID, Kind: pod.Handover, IP: ip, Round: round}}
}

// Address returns where a pod is to be reached: its own address or, on the host's
// network, the node's first one; empty when there is none.
func Address(p *corev1.Pod, rec *pod.Record, hostIPs []string) string {
	ips := rec.Sandbox.IPs
	if p.Spec.HostNetwork {
		ips = hostIPs
	}
	if len(ips) == 0 {
		return ""
	}
	return ips[0]
}

func (in *ProbeInput) age(c pod.Container) time.Duration {
	if c.StartedAt.IsZero() {
		return 0
	}
	return pod.Back(c.StartedAt, in.Now).Since(in.Now)
}
