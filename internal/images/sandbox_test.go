package images

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/images/local"
)

func TestSandboxesOfBurstShareImageCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks atomic.Int32
		hooks := &PullHooks{Config: config.NewCurrent(config.Default())}
		hooks.pins.connect = func(context.Context) (*local.Client, error) {
			checks.Add(1)
			return nil, errNoContainerdAPI
		}
		m := &Manager{PullHooks: hooks, newSandboxes: make(chan string, 1)}
		go m.flushSandboxImages(t.Context())

		start := time.Now()
		for range 50 {
			_, err := m.CreateSandbox(t.Context(), func() (string, error) { return "sandbox", nil })
			require.NoError(t, err)
			synctest.Wait()
		}
		require.Zero(t, time.Since(start), "no pod waits for a check")
		require.EqualValues(t, 1, checks.Load(), "the first sandbox is checked at once")

		time.Sleep(time.Minute)
		require.EqualValues(t, 2, checks.Load(), "one more check covers the other sandboxes")
	})
}
