package pod

import "cmp"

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
	// EarlyStartup and EarlyReadiness are Passed after an early pass: a run that the kubelet would not have made has passed. They are
	// Failed once a regular run has withdrawn that pass, and a new regular result clears them. An early pass may come from a temporary
	// server, so it only brings traffic (INV-50); see [ProbeResults.WithEarlyPasses].
	EarlyStartup   ProbeResult `json:"earlyStartup,omitempty"`
	EarlyReadiness ProbeResult `json:"earlyReadiness,omitempty"`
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
	if newer.Startup != NoResult {
		r.EarlyStartup = NoResult
	}
	if newer.Readiness != NoResult {
		r.EarlyReadiness = NoResult
	}
	if newer.EarlyStartup == Failed { // the server that was ready is gone
		r.EarlyReadiness = Failed
	}
	r.EarlyStartup, r.EarlyReadiness = cmp.Or(newer.EarlyStartup, r.EarlyStartup), cmp.Or(newer.EarlyReadiness, r.EarlyReadiness)
	if newer.Handover != NoResult && newer.Round >= r.Round {
		r.Handover, r.Round = newer.Handover, newer.Round
	}
	return r
}

// WithEarlyPasses returns the results that decide whether a container gets traffic.
func (r ProbeResults) WithEarlyPasses() ProbeResults {
	if r.EarlyStartup == Passed {
		r.Startup = Passed
	}
	if r.EarlyReadiness == Passed {
		r.Readiness = Passed
	}
	return r
}

// PassedEarly reports whether an early pass awaits the regular run that confirms it.
func (r ProbeResults) PassedEarly() bool { return r.WithEarlyPasses() != r }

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
