package pod

// ProbeResult is what the probes of one kind concluded about a container.
type ProbeResult uint8

// The results. NoResult means that the probe has not decided yet.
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

// ProbeResults are the newest results about one container instance. They carry its
// ID, so a result about a dead instance is void.
type ProbeResults struct {
	ContainerID string      `json:"containerID"`
	Startup     ProbeResult `json:"startup,omitempty"`
	Liveness    ProbeResult `json:"liveness,omitempty"`
	Readiness   ProbeResult `json:"readiness,omitempty"`
	// Handover is the result of the given Round. A restarted agent probes again.
	Handover ProbeResult `json:"-"`
	Round    int32       `json:"-"`
}

// Merge returns the results with newer ones about the same instance laid over
// them, kind by kind; about another instance the newer ones take their place.
func (v ProbeResults) Merge(newer ProbeResults) ProbeResults {
	if v.ContainerID != newer.ContainerID {
		return newer
	}
	for _, kind := range []ProbeKind{Startup, Liveness, Readiness} {
		if news := newer.Of(kind); news != NoResult {
			v = v.With(kind, news)
		}
	}
	if newer.Handover != NoResult && newer.Round >= v.Round {
		v.Handover, v.Round = newer.Handover, newer.Round
	}
	return v
}

// Of returns the result of the probes of one kind.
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

// With returns the results with another one of one kind.
func (v ProbeResults) With(kind ProbeKind, verdict ProbeResult) ProbeResults {
	switch kind {
	case Startup:
		v.Startup = verdict
	case Liveness:
		v.Liveness = verdict
	case Readiness:
		v.Readiness = verdict
	case Handover:
		v.Handover = verdict
	}
	return v
}

// Sick reports whether an instance failed a probe that a container does not survive.
func (v ProbeResults) Sick(containerID string) bool {
	return v.ContainerID == containerID && (v.Liveness == Failed || v.Startup == Failed)
}
