package podworkers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

func TestDeprecatedNamesForward(t *testing.T) {
	old, current := newMailbox(), newMailbox()
	old.PutObjects()
	old.PutPause(&pod.SuspendRequest{})
	old.PutVerdicts(pod.ProbeResults{ContainerID: "c"})
	current.Retry()
	current.PutSuspend(&pod.SuspendRequest{})
	current.PutProbeResults(pod.ProbeResults{ContainerID: "c"})
	require.Equal(t, current.take(), old.take())

	stop := &pod.Stop{}
	stop.Delete = true
	require.Same(t, stop, Deletion(pod.Record{Stop: stop}))

	ips := []string{"192.0.2.1"}
	for _, deps := range []*Deps{{HostIPs: ips, RuntimeName: "cri"}, {Settings: Settings{HostIPs: ips, RuntimeName: "cri"}}} {
		New(t.Context(), deps).Stop(t.Context())
		require.Equal(t, ips, deps.Settings.HostIPs)
		require.Equal(t, "cri", deps.Settings.RuntimeName)
	}
}
