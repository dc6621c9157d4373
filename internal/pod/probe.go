package pod

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// ProbeKind is the type of a probe.
type ProbeKind uint8

// The kinds of probes.
const (
	Startup ProbeKind = iota + 1
	Liveness
	Readiness
	// Handover checks that a sidecar serves traffic by itself in a hot upgrade, which runs its old and new containers
	// side by side.
	Handover
)

// String returns the name used in events.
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

// ProbeOf returns the container's probe of the given kind, or nil.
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
// probe, and tolerates the failures of a program that can bind its port only after the old container has released it.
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

// ProbeTarget describes one probe to run on one container instance.
type ProbeTarget struct {
	// Container is the container's spec, which supplies the probe, named ports and environment variables.
	Container   *corev1.Container
	ContainerID string
	Kind        ProbeKind
	// IP is the address of the pod, empty when it has none.
	IP string
	// Age is the container's uptime when the target was computed.
	Age time.Duration
	// Known is the last recorded result of this probe.
	Known ProbeResult
	// PassedEarly means that an early pass of this probe is in effect; see [ProbeResults].
	PassedEarly bool
	// Provisional marks a readiness probe whose container has passed its startup probe only early. All its passes are early too.
	Provisional bool
	// Inherited means that the container was running before the agent started.
	Inherited bool
	// Round is the sequence number of a Handover probe, used to discard stale results.
	Round int32
}

// Probe returns the spec of the target's probe.
func (t *ProbeTarget) Probe() *corev1.Probe { return ProbeOf(t.Container, t.Kind) }

// Results wraps a result of the target's probe for delivery to the pod worker.
func (t *ProbeTarget) Results(result ProbeResult) ProbeResults {
	return ProbeResults{ContainerID: t.ContainerID, Round: t.Round}.With(t.Kind, result)
}

// EarlyResults is Results for an early pass of a startup or readiness probe, or for its withdrawal.
func (t *ProbeTarget) EarlyResults(result ProbeResult) ProbeResults {
	if t.Kind == Startup {
		return ProbeResults{ContainerID: t.ContainerID, EarlyStartup: result}
	}
	return ProbeResults{ContainerID: t.ContainerID, EarlyReadiness: result}
}

// DescribeProbe returns a phrase such as "TCP port 80". It omits commands and queries, which may be long or secret.
func DescribeProbe(p *corev1.Probe) string {
	switch {
	case p.HTTPGet != nil:
		path, _, _ := strings.Cut(p.HTTPGet.Path, "?")
		return fmt.Sprintf("GET %s on port %s", path, p.HTTPGet.Port.String())
	case p.TCPSocket != nil:
		return fmt.Sprintf("TCP port %s", p.TCPSocket.Port.String())
	case p.GRPC != nil:
		return fmt.Sprintf("gRPC port %d", p.GRPC.Port)
	}
	return "exec"
}
