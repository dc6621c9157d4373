package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// A waiting message contains the retry time, and does not change until then.
func TestWaitingMessageHasRetryTime(t *testing.T) {
	for _, c := range []struct{ reason, reported, shown string }{
		{"CrashLoopBackOff", "why; restarts at 2032-02-03T10:01:40Z", "why; restarts in 25s"},
		{"ImagePullBackOff", "why; next try at 2032-02-03T10:01:40Z", "why; next try in 25s"},
	} {
		in := newInput(t)
		in.Pod.Spec.InitContainers = nil
		in.Waits = []pod.Wait{{Container: "web", Reason: c.reason, Message: "why", Until: at(100)}}
		st := status.Compute(in)
		require.Equal(t, c.reported, st.ContainerStatuses[0].State.Waiting.Message)
		require.Equal(t, "why", in.Waits[0].Message, "the input is not modified")
		in.Now = at(61)
		require.Equal(t, st.ContainerStatuses, status.Compute(in).ContainerStatuses)
		in.Pod.Status = st
		diagnosis.Set(in.Pod, map[string]diagnosis.Diagnosis{"web": {Wait: diagnosis.WaitsBehind(&st, in.Waits)["web"]}})
		row := diagnosis.RowOf(in.Pod)
		require.Equal(t, c.shown, row.Why+row.Expiry.Countdown(clock(75)))
	}
}
