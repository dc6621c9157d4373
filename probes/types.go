package probes

import "nodelet.dev/nodelet/internal/pod"

// ProbeTarget describes one probe to run: the Kind of probe, the Container spec that defines it, the ContainerID of the
// running instance and the pod's IP.
type ProbeTarget = pod.ProbeTarget

// ProbeKind is the type of a probe.
type ProbeKind = pod.ProbeKind

// The kinds of probes. Handover checks that the new container of a SidecarSet hot upgrade serves without the old one.
const (
	Startup   ProbeKind = pod.Startup
	Liveness  ProbeKind = pod.Liveness
	Readiness ProbeKind = pod.Readiness
	Handover  ProbeKind = pod.Handover
)

// ProbeResult is the result of a probe after its thresholds are applied. [Result] is that of a single run.
type ProbeResult = pod.ProbeResult

// The values of a ProbeResult. NoResult means that no threshold has been reached yet.
const (
	NoResult ProbeResult = pod.NoResult
	Passed   ProbeResult = pod.Passed
	Failed   ProbeResult = pod.Failed
)

// ProbeResults holds a ContainerID and one [ProbeResult] per kind of probe. In an update to an [Inbox], only the result
// that changed is set; Merge combines updates.
type ProbeResults = pod.ProbeResults
