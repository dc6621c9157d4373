package podworkers_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// Each failure is retried after an exact delay, and a synced pod has no timer.
func TestRetryDelays(t *testing.T) {
	for _, c := range []struct {
		name string
		fail string
		err  error
		want time.Duration // from the failure to the next try
	}{
		{"no failure", "", nil, 0},
		{"the network is not ready", "create-sandbox", pod.Errorf(pod.ClassNetwork, "", "no network"), time.Second},
		{"the sandbox cannot be created", "create-sandbox", errors.New("no"), time.Second},
		{"a host port is taken", "create-sandbox", pod.Errorf(pod.ClassConflict, "HostPortConflict", "taken"), time.Second},
		{"the runtime is unavailable", "create-sandbox", pod.Errorf(pod.ClassUnavailable, "", "unavailable"), time.Second},
		{"a call times out", "create-sandbox", pod.Errorf(pod.ClassDeadline, "", "timed out"), time.Second},
		{"a container cannot be created", "create", errors.New("no"), time.Second},
		{"a container cannot be started", "start", errors.New("no"), time.Second},
		{"a pull fails", "pull", errors.New("no"), 10 * time.Second},
		{"a call is canceled", "create", pod.Errorf(pod.ClassCancelled, "", "canceled"), 0},
		{"the name is in use", "create", pod.Errorf(pod.ClassExists, "", "reserved"), time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWorkers(t, func(b *fixture) {
				if c.err != nil {
					b.fails[c.fail] = []error{c.err}
				}
				p := newPod("p")
				b.start(p)
				time.Sleep(time.Minute)
				require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
				if c.err != nil {
					at := b.callTimes(c.fail)
					require.Len(b, at, 2)
					require.InDelta(b, c.want.Seconds(), at[1].Sub(at[0]).Seconds(), 0.01)
				}
				calls := b.totalCalls()
				time.Sleep(time.Hour) // no resync: nothing can have changed
				require.Equal(b, calls, b.totalCalls())
			})
		})
	}
}

// activeDeadlineSeconds terminates a pod without any update (invariant INV-28).
func TestActiveDeadlineTriggersSync(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		p.Spec.ActiveDeadlineSeconds = new(int64(90))
		startedAt := time.Now()
		b.start(p)
		time.Sleep(2 * time.Minute)
		require.InDelta(b, 90, b.callTimes("stop", "main 30s")[0].Sub(startedAt).Seconds(), 0.1)
		r := b.sink.lastPublished(p.UID)
		require.Equal(b, "DeadlineExceeded", r.Status.Reason)
		require.Nil(b, r.Deletion)
	})
}
