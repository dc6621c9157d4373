package plan

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// ApplyProbeResults returns the record with the probe results of one instance merged in. It ignores the results if a
// newer instance has started (INV-10).
func ApplyProbeResults(rec pod.Record, o pod.Observation, results pod.ProbeResults) pod.Record {
	inst, ok := o.ByID(results.ContainerID)
	if !ok || lastStarted(o, inst.Name).ID != inst.ID {
		return rec
	}
	cr := rec.Container(inst.Name)
	merged := cr.Probed.Merge(results)
	if merged == cr.Probed {
		return rec
	}
	cr.Probed = merged
	rec = rec.Clone()
	rec.SetContainer(inst.Name, cr)
	return rec
}

// ProbeInput is the input of [Probes].
type ProbeInput struct {
	Pod      *corev1.Pod
	Observed pod.Observation
	Record   pod.Record
	// HostIPs are the addresses of the node, primary first.
	HostIPs []string
	Now     pod.Timestamp
}

// Probes returns the probes that should be running, in spec order. Only running containers are probed, once their
// postStart hook has returned. Liveness and readiness probes wait for the startup probe, whose early pass starts only the
// readiness probe. A probe stops once its result is final. A terminating pod runs only readiness probes.
func Probes(in ProbeInput) []pod.ProbeTarget {
	if in.Record.Phase > pod.PhaseTerminating {
		return nil
	}
	var targets []pod.ProbeTarget
	for c := range pod.Containers(&in.Pod.Spec) {
		if pod.HasProbes(c) {
			targets = slices.Concat(targets, in.containerTargets(c), in.handoverTargets(c))
		}
	}
	return targets
}

func (in *ProbeInput) containerTargets(c *corev1.Container) []pod.ProbeTarget {
	inst, _ := in.Observed.Latest(c.Name)
	cr := in.Record.Container(c.Name)
	if inst.State != pod.StateRunning || cr.PostStartPending(c, inst.ID) {
		return nil
	}
	results := cr.Probed
	if results.ContainerID != inst.ID {
		results = pod.ProbeResults{ContainerID: inst.ID}
	}
	// A stopping container is expected to fail its liveness and startup probes.
	keepRunning := in.Record.Stop == nil && cr.Replacing != inst.ID && cr.PreStop.ContainerID != inst.ID
	kinds, early := probeKinds(c, results, keepRunning), results.WithEarlyPasses()
	targets := make([]pod.ProbeTarget, 0, len(kinds))
	for _, kind := range kinds {
		targets = append(targets, pod.ProbeTarget{
			Container: c, ContainerID: inst.ID, Kind: kind, IP: Address(in.Pod, &in.Record, in.HostIPs), Age: in.age(inst), Known: results.Of(kind),
			PassedEarly: early.Of(kind) != results.Of(kind), Provisional: kind == pod.Readiness && early.Startup != results.Startup,
		})
	}
	return targets
}

func probeKinds(c *corev1.Container, results pod.ProbeResults, keepRunning bool) (kinds []pod.ProbeKind) {
	isStarting := c.StartupProbe != nil && results.Startup != pod.Passed
	switch {
	case !keepRunning:
	case isStarting && results.Startup == pod.NoResult:
		kinds = append(kinds, pod.Startup)
	case !isStarting && c.LivenessProbe != nil && results.Liveness != pod.Failed:
		kinds = append(kinds, pod.Liveness)
	}
	if c.ReadinessProbe != nil && (!isStarting || results.EarlyStartup == pod.Passed) {
		kinds = append(kinds, pod.Readiness)
	}
	return kinds
}

// handoverTargets returns the probe that checks whether a sidecar has taken over the traffic in a hot upgrade, if its
// SidecarSet requests one.
func (in *ProbeInput) handoverTargets(c *corev1.Container) []pod.ProbeTarget {
	inst, _ := in.Observed.Latest(c.Name)
	round := pod.HotUpgradeOverride(in.Pod, c).ProbeRound
	stopping := in.Record.Stop != nil || in.Record.Suspension != nil || in.Record.Restart.InProgress(c.Name)
	if round == 0 || inst.State != pod.StateRunning || stopping {
		return nil
	}
	ip := Address(in.Pod, &in.Record, in.HostIPs)
	return []pod.ProbeTarget{{Container: c, ContainerID: inst.ID, Kind: pod.Handover, IP: ip, Round: round}}
}

// Address returns the primary IP of a pod, or "" if it has none. A host network pod has the node's IP.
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
	return pod.FromWallTime(c.StartedAt, in.Now).Since(in.Now)
}
