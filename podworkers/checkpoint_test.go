package podworkers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// TestDecisionsChanged lists the record changes that must be flushed before the worker acts.
func TestDecisionsChanged(t *testing.T) {
	container := func(c pod.ContainerRecord) pod.Record {
		return pod.Record{Containers: map[string]pod.ContainerRecord{"a": c}}
	}
	for name, after := range map[string]pod.Record{
		"the phase":                   {Phase: pod.PhaseTerminating},
		"a stop":                      {Stop: &pod.Stop{}},
		"the outcome":                 {Outcome: &pod.Outcome{}},
		"a restart of all containers": {RestartAll: &pod.RestartAll{}},
		"an exit":                     container(pod.ContainerRecord{Exit: &pod.Exit{}}),
		"a replacement":               container(pod.ContainerRecord{Replacing: "x"}),
		"a reused attempt number":     container(pod.ContainerRecord{Retry: true}),
		"a watched image":             container(pod.ContainerRecord{Baseline: pod.Baseline{Image: "x"}}),
		"a watched sandbox":           container(pod.ContainerRecord{Baseline: pod.Baseline{SandboxID: "x"}}),
		"a back-off":                  container(pod.ContainerRecord{Backoff: pod.Backoff{Delay: time.Second}}),
	} {
		require.True(t, decisionsChanged(pod.Record{}, after), name)
		require.False(t, decisionsChanged(after, after), name)
	}
	for name, after := range map[string]pod.Record{
		"attempts":    container(pod.ContainerRecord{Attempts: 4}),
		"a failure":   container(pod.ContainerRecord{Failure: &pod.Failure{}}),
		"a baseline":  container(pod.ContainerRecord{Baseline: pod.Baseline{Counters: pod.Connections{Opened: 1}}}),
		"the status":  {Status: &corev1.PodStatus{}},
		"the sandbox": {Sandbox: pod.SandboxRecord{Attempts: 2, IPs: []string{"10.0.0.1"}}},
	} {
		require.False(t, decisionsChanged(pod.Record{}, after), name)
	}
}
