package pod

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// ProbeKind is what a probe is for.
type ProbeKind uint8

// The kinds of probes.
const (
	Startup ProbeKind = iota + 1
	Liveness
	Readiness
	// Handover checks that a slot of a hot upgrade serves without the other one.
	Handover
)

// String returns the kind as events begin with it.
func (k ProbeKind) String() string {
	switch k {
	case Startup:
		return "Startup"
	case Liveness:
		return "Liveness"
	case Readiness:
		return "Readiness"
	case Handover:
		return "Handover"
	}
	return "Unknown"
}

// ProbeOf returns the probe of one kind that a container has, or nil.
func ProbeOf(c *corev1.Container, kind ProbeKind) *corev1.Probe {
	switch kind {
	case Startup:
		return c.StartupProbe
	case Liveness:
		return c.LivenessProbe
	case Readiness:
		return c.ReadinessProbe
	case Handover:
		return handoverProbe(c)
	}
	return nil
}

// handoverProbe repeats a probe of the container every second, because a failure means an outage. It prefers a network
// probe, and tolerates the failures of a program that can bind its port only after the old slot has released it.
func handoverProbe(c *corev1.Container) *corev1.Probe {
	var best *corev1.Probe
	for _, p := range []*corev1.Probe{c.ReadinessProbe, c.LivenessProbe, c.StartupProbe} {
		if p != nil && (best == nil || best.Exec != nil && p.Exec == nil) {
			best = p
		}
	}
	if best == nil {
		return nil
	}
	return &corev1.Probe{
		ProbeHandler: best.ProbeHandler, TimeoutSeconds: best.TimeoutSeconds, PeriodSeconds: 1,
		SuccessThreshold: best.SuccessThreshold, FailureThreshold: max(best.FailureThreshold, 3),
	}
}

// HasProbes reports whether a container has a probe of any kind.
func HasProbes(c *corev1.Container) bool {
	return c.StartupProbe != nil || c.LivenessProbe != nil || c.ReadinessProbe != nil
}

// ProbeTarget asks for one probe of one container instance.
type ProbeTarget struct {
	// Container is the container in the spec. It gives the probe, the names of
	// ports and the variables of commands.
	Container   *corev1.Container
	ContainerID string
	Kind        ProbeKind
	// IP is the address of the pod, empty when it has none.
	IP string
	// Age is how long the instance had been running when the target was made.
	Age time.Duration
	// Known is what the probes of this kind concluded already.
	Known ProbeResult
	// Inherited says that the instance was running before the agent started.
	Inherited bool
	// Round distinguishes the Handover probes of one instance.
	Round int32
}

// Probe returns the probe that the target asks for.
func (t *ProbeTarget) Probe() *corev1.Probe { return ProbeOf(t.Container, t.Kind) }

// Results returns the report of a verdict.
func (t *ProbeTarget) Results(verdict ProbeResult) ProbeResults {
	return ProbeResults{ContainerID: t.ContainerID, Round: t.Round}.With(t.Kind, verdict)
}
