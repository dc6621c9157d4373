package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// A conflict with another pod is retried at least every two seconds, because no event signals the release. Other
// failures back off further.
func TestRetryBackoff(t *testing.T) {
	now := pod.Timestamp{Wall: time.Unix(1000, 0), Boot: time.Hour, BootID: "b"}
	for class, longest := range map[pod.Class]time.Duration{
		pod.ClassConflict:    2 * time.Second,
		pod.ClassUnknown:     10 * time.Second,
		pod.ClassUnavailable: time.Second, // the delay does not grow
	} {
		var rec pod.Record
		result := Result{Action: Action{Op: OpCreateSandbox}, Err: pod.Errorf(class, "", "cannot")}
		for range 10 {
			rec = ApplyResults(rec, []Result{result}, DefaultLimits(), now)
		}
		require.Equal(t, longest, rec.Sandbox.Failure.Until.Until(now), class)
	}
}

// An attempt number that stays reserved is skipped for a container with its previous image too. The pull back-off of
// the new image is unaffected.
func TestPreviousImageSkipsReservedName(t *testing.T) {
	now := pod.Timestamp{Boot: time.Hour, BootID: "b"}
	missing := &pod.Failure{Key: pullKey("web:2"), Count: 5}
	rec := pod.Record{Containers: map[string]pod.ContainerRecord{"web": {Attempts: 3, Failure: missing}}}
	result := Result{Action: Action{Op: OpCreateContainer, Container: "web", PreviousImage: "web:1"}, Err: pod.Errorf(pod.ClassExists, "", "reserved")}
	for range maxNameConflicts {
		require.EqualValues(t, 3, rec.Containers["web"].Attempts)
		rec = ApplyResults(rec, []Result{result}, DefaultLimits(), now)
	}
	require.EqualValues(t, 4, rec.Containers["web"].Attempts)
	require.Equal(t, missing, rec.Containers["web"].Failure)
}

// RetryNow expires the back-off but keeps the failure counts.
func TestRetryNow(t *testing.T) {
	now := pod.Timestamp{Boot: time.Hour, BootID: "b"}
	later := now.Add(time.Minute)
	rec := pod.Record{
		VolumesFailure: &pod.Failure{Class: pod.ClassMissing, Until: later},
		Sandbox:        pod.SandboxRecord{Failure: &pod.Failure{Class: pod.ClassNetwork, Until: later}},
		Containers: map[string]pod.ContainerRecord{
			"a": {Failure: &pod.Failure{Class: pod.ClassMissing, Until: later, Count: 4}},
			"b": {Failure: &pod.Failure{Class: pod.ClassInvalid, Until: later}},
		},
	}
	out := RetryNow(rec, now)
	require.Equal(t, now, out.VolumesFailure.Until)
	require.Equal(t, now, out.Containers["a"].Failure.Until)
	require.Equal(t, 4, out.Containers["a"].Failure.Count)
	require.Equal(t, now, out.Containers["b"].Failure.Until)
	require.Equal(t, now, out.Sandbox.Failure.Until)
	require.Equal(t, later, rec.Containers["a"].Failure.Until, "the input is not modified")
}
