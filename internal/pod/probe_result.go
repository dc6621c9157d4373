package pod

// ProbeResult is the result of a probe after its thresholds are applied.
type ProbeResult uint8

// The probe results. NoResult means that no threshold has been reached yet.
const (
	NoResult ProbeResult = iota
	Passed
	Failed
)

// String returns the result in lower case.
func (v ProbeResult) String() string {
	switch v {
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
	// Handover is the result of the hot-upgrade probe with the sequence number Round. Neither is stored: a restarted
	// agent probes again.
	Handover ProbeResult `json:"-"`
	Round    int32       `json:"-"`
}

// Merge returns v updated with the results that are set in newer. Results of a different instance replace v entirely.
func (v ProbeResults) Merge(newer ProbeResults) ProbeResults {
	if v.ContainerID != newer.ContainerID {
		return newer
	}
	for _, kind := range []ProbeKind{Startup, Liveness, Readiness} {
		if result := newer.Of(kind); result != NoResult {
			v = v.With(kind, result)
		}
	}
	if newer.Handover != NoResult && newer.Round >= v.Round {
		v.Handover, v.Round = newer.Handover, newer.Round
	}
	return v
}

// Of returns the result of the given probe.
func (v ProbeResults) Of(kind ProbeKind) ProbeResult {
	switch kind {
	case Startup:
		return v.Startup
	case Liveness:
		return v.Liveness
	case Readiness:
		return v.Readiness
	case Handover:
		return v.Handover
	}
	return NoResult
}

// With returns a copy with the result of the given probe replaced.
func (v ProbeResults) With(kind ProbeKind, result ProbeResult) ProbeResults {
	switch kind {
	case Startup:
		v.Startup = result
	case Liveness:
		v.Liveness = result
	case Readiness:
		v.Readiness = result
	case Handover:
		v.Handover = result
	}
	return v
}

// Unhealthy reports whether a container is unhealthy: it failed its liveness or startup probe.
func (v ProbeResults) Unhealthy(containerID string) bool {
	return v.ContainerID == containerID && (v.Liveness == Failed || v.Startup == Failed)
}
