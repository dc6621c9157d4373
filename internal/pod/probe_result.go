package pod

import "time"

// ProbeResult is the result of a probe after its thresholds are applied.
type ProbeResult uint8

// The probe results. NoResult means that no threshold has been reached yet.
const (
	NoResult ProbeResult = iota
	Passed
	Failed
)

// String returns the result in lower case.
func (r ProbeResult) String() string {
	switch r {
	case NoResult:
		return "none"
	case Passed:
		return "passed"
	case Failed:
		return "failed"
	}
	return "none"
}

// ProbeResults are the latest probe results of one container instance. They never apply to another instance.
type ProbeResults struct {
	ContainerID string      `json:"containerID"`
	Startup     ProbeResult `json:"startup,omitempty"`
	Liveness    ProbeResult `json:"liveness,omitempty"`
	Readiness   ProbeResult `json:"readiness,omitempty"`
	// Lead belongs to the latest pass of the startup or readiness probe. If that was a repetition, Lead is the time that remained until
	// the probe's next regular run. The test of a release lasts that much longer, so a program that fails meanwhile never passes it.
	Lead time.Duration `json:"lead,omitempty"`
	// Handover is the result of the hot-upgrade probe with the sequence number Round. Neither is stored: a restarted
	// agent probes again.
	Handover ProbeResult `json:"-"`
	Round    int32       `json:"-"`
}

// Merge returns r updated with the results that are set in newer. Results of a different instance replace r entirely.
func (r ProbeResults) Merge(newer ProbeResults) ProbeResults {
	if r.ContainerID != newer.ContainerID {
		return newer
	}
	for _, kind := range []ProbeKind{Startup, Liveness, Readiness} {
		if result := newer.Of(kind); result != NoResult {
			r = r.With(kind, result)
		}
	}
	if newer.Startup == Passed || newer.Readiness == Passed {
		r.Lead = newer.Lead
	}
	if newer.Handover != NoResult && newer.Round >= r.Round {
		r.Handover, r.Round = newer.Handover, newer.Round
	}
	return r
}

// Of returns the result of the given probe.
func (r ProbeResults) Of(kind ProbeKind) ProbeResult {
	switch kind {
	case Startup:
		return r.Startup
	case Liveness:
		return r.Liveness
	case Readiness:
		return r.Readiness
	case Handover:
		return r.Handover
	}
	return NoResult
}

// With returns a copy with the result of the given probe replaced.
func (r ProbeResults) With(kind ProbeKind, result ProbeResult) ProbeResults {
	switch kind {
	case Startup:
		r.Startup = result
	case Liveness:
		r.Liveness = result
	case Readiness:
		r.Readiness = result
	case Handover:
		r.Handover = result
	}
	return r
}

// Unhealthy reports whether a container is unhealthy: it failed its liveness or startup probe.
func (r ProbeResults) Unhealthy(containerID string) bool {
	return r.ContainerID == containerID && (r.Liveness == Failed || r.Startup == Failed)
}
