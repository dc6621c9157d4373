package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// During a slow runtime call, the pod's status names the call and its start time.
func TestSlowCalls(t *testing.T) {
	for rpc, c := range map[string]struct{ why, prefix string }{
		"RunPodSandbox":   {"the container runtime to create the sandbox", "main: "},
		"CreateContainer": {"the container runtime to create the container", "main: "},
		"StartContainer":  {"the container runtime to start the container", "main: "},
		"StopPodSandbox":  {"the container runtime to stop the sandbox", ""},
	} {
		onStage(t, fakecri.Options{}, file, func(s *stage) {
			remove := s.cri.Inject(fakecri.Fault{RPC: rpc, Mode: fakecri.HangBefore, Times: -1})
			s.send("file", newPod("a"))
			if rpc == "StopPodSandbox" {
				s.send("file")
			}
			began := time.Now().Add(-500 * time.Millisecond).UTC().Format(time.RFC3339)
			s.after(10 * time.Second)
			p := s.shown("a")
			require.Equal(s, c.prefix+"waiting since "+began+" for "+c.why, status.RowOf(p).Why, rpc)
			s.after(10 * time.Second)
			require.Equal(s, p.Status, s.shown("a").Status, "the status is stable")
			remove()
			s.after(5 * time.Minute)
			if rpc != "StopPodSandbox" {
				require.Equal(s, corev1.PodRunning, s.shown("a").Status.Phase)
				require.Empty(s, status.RowOf(s.shown("a")).Why)
			}
		})
	}
}
