package cli

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAwaitRequestDistinguishesTimeoutFromInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pending := func(context.Context) (bool, string, error) { return false, "one pod", nil }
		require.EqualError(t, AwaitRequest(t.Context(), time.Minute, "it", pending), "timed out waiting for it, still in progress: one pod")
		ctx, cancel := context.WithCancel(t.Context())
		later, stop := context.WithTimeout(t.Context(), time.Hour)
		defer stop()
		context.AfterFunc(later, cancel)
		require.Equal(t, ExitInterrupted, ExitCode(AwaitRequest(ctx, 0, "it", pending)))
	})
}

// waitUntil returns the times of the polls of a wait whose condition becomes true after a while.
func waitUntil(t *testing.T, while time.Duration) (polls []time.Duration) {
	t.Helper()
	began := time.Now()
	require.NoError(t, WaitFor(t.Context(), 0, func(context.Context) (bool, error) {
		polls = append(polls, time.Since(began))
		return time.Since(began) >= while, nil
	}))
	return polls
}

func TestWaitEndsAtMostATenthLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for while := time.Millisecond; while < time.Minute; while = while * 3 / 2 {
			polls := waitUntil(t, while)
			require.LessOrEqual(t, polls[len(polls)-1]-while, min(max(while/10, 10*time.Millisecond), 200*time.Millisecond))
		}
	})
}

func TestLongWaitPollsFiveTimesASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := len(waitUntil(t, 2*time.Second))
		require.Less(t, start, 45)
		require.Equal(t, 5*60, len(waitUntil(t, 62*time.Second))-start)
	})
}
