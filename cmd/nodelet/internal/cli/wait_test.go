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
