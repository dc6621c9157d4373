package introspection

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/pleg"
)

func TestWatchdogNoticesAStuckLoopBeforeLivenessFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHealth(HealthOptions{PLEG: pleg.NewEvented(nil, pleg.Options{})})
		time.Sleep(3 * time.Minute)
		loop, _ := h.Stalled()
		require.Equal(t, "syncLoop", loop)
		require.NoError(t, h.Live())
		time.Sleep(3 * time.Minute)
		require.ErrorContains(t, h.Live(), "6m0s")
		h.RecordHeartbeat()
		require.NoError(t, h.Live())
	})
}

func TestSourceProblemsFailReadinessOnlyBeforeTheFirstDelivery(t *testing.T) {
	h := NewHealth(HealthOptions{Cache: cache.New(), Sources: []Source{{
		Name: "file", Origin: "/manifests", Problems: func() []objects.Problem { return []objects.Problem{{Message: "permission denied"}} },
	}}})
	require.EqualError(t, h.checkSources(), "source file (/manifests) has not delivered yet: permission denied")
	h.Cache.PutSources(&cache.Sources{Synced: map[string]bool{"file": true}})
	require.NoError(t, h.checkSources())
}
