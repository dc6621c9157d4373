package probes

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod/probetiming"
)

// Result is the result of a single run of a probe, before thresholds are applied.
type Result uint8

// The results.
const (
	// None means that the probe could not be run. It counts towards neither threshold.
	None Result = iota
	Success
	Failure
	// Timeout is a failure to respond in time.
	Timeout
	// Warning is a success that is reported with a warning event.
	Warning
	// rejection is a Failure in which an HTTP server has answered. It stays inside this package.
	rejection
)

// String returns the metric label of the result.
func (r Result) String() string {
	switch r {
	case Success:
		return "successful"
	case Failure, Timeout, rejection:
		return "failed"
	case Warning:
		return "warning"
	case None:
		return "unknown"
	}
	return "unknown"
}

func (r Result) passes() bool { return r == Success || r == Warning }
func (r Result) fails() bool  { return r == Failure || r == Timeout || r == rejection }

func (r Result) outcome() probetiming.Outcome {
	switch {
	case r.passes():
		return probetiming.Success
	case r == rejection:
		return probetiming.Rejection
	case r.fails():
		return probetiming.Failure
	default:
		return probetiming.Unknown
	}
}

// Counter counts the consecutive successes or failures of one probe of one container instance.
type Counter struct {
	passing   bool
	resultRun int32
}

// Count adds r to the counter. It returns the new counter and the probe's result, which equals current until the success or
// failure threshold is reached.
func Count(c Counter, r Result, probe *corev1.Probe, current ProbeResult) (Counter, ProbeResult) {
	if r == None {
		return c, current
	}
	passing := r.passes()
	if c.resultRun == 0 || c.passing != passing {
		c = Counter{passing: passing}
	}
	result, threshold := Failed, probe.FailureThreshold
	if passing {
		result, threshold = Passed, probe.SuccessThreshold
	}
	// Saturate at the threshold, so that the count cannot overflow.
	c.resultRun = min(c.resultRun+1, max(threshold, 1))
	if c.resultRun < threshold {
		return c, current
	}
	return c, result
}

// Decided reports whether a result is final for a container instance: any startup result, or a liveness failure.
func Decided(kind ProbeKind, result ProbeResult) bool {
	switch kind {
	case Startup:
		return result != NoResult
	case Liveness:
		return result == Failed
	case Readiness, Handover:
		return false
	}
	return false
}
