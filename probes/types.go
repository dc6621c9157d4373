package probes

import "nodelet.dev/nodelet/internal/pod"

// ProbeTarget describes one probe to run.
//
//	Kind        ProbeKind
//	Container   *corev1.Container  defines the probe and its named ports
//	ContainerID string             of the running instance
//	IP          string             of the pod; empty if it has none
//	Age         time.Duration      of the instance, which shortens the initial delay
//	Known       ProbeResult        the last stored result
//	PassedEarly bool               an early pass is in effect; see [ProbeResults]
//	Provisional bool               of a readiness probe: the startup probe has passed only early
//	Inherited   bool               the instance ran before the agent started
//	Round       int32              numbers the Handover probes
type ProbeTarget = pod.ProbeTarget

// ProbeKind is the type of a probe: [Startup], [Liveness], [Readiness] or [Handover].
type ProbeKind = pod.ProbeKind

// The kinds of probes. Handover checks that the new container of a SidecarSet hot upgrade serves without the old container.
const (
	Startup   ProbeKind = pod.Startup
	Liveness  ProbeKind = pod.Liveness
	Readiness ProbeKind = pod.Readiness
	Handover  ProbeKind = pod.Handover
)

// ProbeResult is the result of a probe after its thresholds are applied: [NoResult], [Passed] or [Failed]. [Result] is the
// outcome of a single run.
type ProbeResult = pod.ProbeResult

// The values of a ProbeResult. NoResult means that no threshold has been reached yet.
const (
	NoResult ProbeResult = pod.NoResult
	Passed   ProbeResult = pod.Passed
	Failed   ProbeResult = pod.Failed
)

// ProbeResults holds a ContainerID, the [ProbeResult] fields Startup, Liveness, Readiness and Handover, and the Round of the
// Handover result. In an update to an [Inbox], only the result that changed is set; the method Merge combines updates.
//
// A failed startup or readiness probe is repeated between its regular runs. If a repetition passes, EarlyStartup or EarlyReadiness is
// Passed until the next regular run. The method WithEarlyPasses returns the results that count such passes, for sending traffic.
type ProbeResults = pod.ProbeResults
