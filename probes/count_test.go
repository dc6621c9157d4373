package probes

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
)

// Each input letter is a run: success, failure, timeout, warning, or ? for none. Each output letter is the probe's
// result after that run: passed, failed, or - for none.
func TestCount(t *testing.T) {
	for name, c := range map[string]struct {
		success, failure int32
		current          pod.ProbeResult
		results, want    string
	}{
		"the first success counts":              {1, 3, pod.NoResult, "s", "p"},
		"failures must be consecutive":          {1, 3, pod.Passed, "ffsff", "ppppp"},
		"the third failure in a row":            {1, 3, pod.Passed, "ffff", "ppff"},
		"no result before a threshold":          {2, 2, pod.NoResult, "sfsfss", "-----p"},
		"successes must be consecutive":         {3, 1, pod.Failed, "ssfsss", "fffffp"},
		"a warning is a success":                {2, 1, pod.Failed, "ws", "fp"},
		"a timeout is a failure":                {1, 3, pod.Passed, "ftf", "ppf"},
		"an errored run is not counted":         {1, 3, pod.Passed, "f?f?f", "ppppf"},
		"an errored run yields no first result": {1, 1, pod.NoResult, "??s", "--p"},
		"one failure is enough":                 {1, 1, pod.Passed, "fsf", "fpf"},
		"unset thresholds":                      {0, 0, pod.NoResult, "sf", "pf"},
	} {
		t.Run(name, func(t *testing.T) {
			probe := &corev1.Probe{SuccessThreshold: c.success, FailureThreshold: c.failure}
			var counter Counter
			var got strings.Builder
			state := c.current
			for _, letter := range c.results {
				result := map[rune]Result{'s': Success, 'f': Failure, 't': Timeout, 'w': Warning, '?': None}[letter]
				counter, state = Count(counter, result, probe, state)
				got.WriteString(map[pod.ProbeResult]string{pod.NoResult: "-", pod.Passed: "p", pod.Failed: "f"}[state])
			}
			require.Equal(t, c.want, got.String())
		})
	}
}

// TestCountAgainstHistory compares Count with a model that applies the thresholds to the full history of runs.
func TestCountAgainstHistory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		probe := &corev1.Probe{
			SuccessThreshold: rapid.Int32Range(1, 4).Draw(t, "success"), FailureThreshold: rapid.Int32Range(1, 4).Draw(t, "failure"),
		}
		current := rapid.SampledFrom([]pod.ProbeResult{pod.NoResult, pod.Passed, pod.Failed}).Draw(t, "initial result")
		var counter Counter
		var history []bool
		for range rapid.IntRange(0, 30).Draw(t, "length") {
			r := rapid.SampledFrom([]Result{None, Success, Failure, Timeout, Warning}).Draw(t, "result")
			before := current
			counter, current = Count(counter, r, probe, current)
			if r == None {
				require.Equal(t, before, current)
				continue
			}
			passes := r == Success || r == Warning
			history = append(history, passes)
			streak := int32(0)
			for i := len(history) - 1; i >= 0 && history[i] == history[len(history)-1]; i-- {
				streak++
			}
			want := before
			switch {
			case !passes && streak >= probe.FailureThreshold:
				want = pod.Failed
			case passes && streak >= probe.SuccessThreshold:
				want = pod.Passed
			}
			require.Equal(t, want, current)
		}
	})
}

func TestDecided(t *testing.T) {
	for kind, decided := range map[pod.ProbeKind][]pod.ProbeResult{
		pod.Startup: {pod.Passed, pod.Failed}, pod.Liveness: {pod.Failed}, pod.Readiness: nil,
	} {
		for _, v := range []pod.ProbeResult{pod.NoResult, pod.Passed, pod.Failed} {
			want := false
			for _, d := range decided {
				want = want || d == v
			}
			require.Equal(t, want, Decided(kind, v), "%s %s", kind, v)
		}
	}
}
