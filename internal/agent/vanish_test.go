package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// Without events, a pod that appears and vanishes between two relists is seen only by its worker. The loss must still
// be detected (INV-22).
func TestPodVanishesBetweenRelists(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		s.advance(5 * time.Second) // the event stream is connected, and the next relist is a minute away
		s.cri.Inject(fakecri.Fault{RPC: "Event", Times: -1})
		s.send("file", newPod("a"))
		s.settle()
		require.Equal(s, []string{"a main"}, s.running())
		s.cri.Wipe()
		s.advance(2 * time.Minute)
		require.Equal(s, []string{"a main"}, s.running())
		require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
	})
}
