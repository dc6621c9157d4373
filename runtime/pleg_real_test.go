package runtime_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/pleg"
)

// Periodic relists are disabled, so only the event can reveal the exit.
func TestRealPLEGReportsExit(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			p := newPod("pleg", shell("main", "sleep 1000"))
			_, ids := r.start(t, p)
			generator := pleg.NewEvented(r.Client, pleg.Options{RelistFast: time.Hour, RelistSlow: time.Hour})
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			startedAt := time.Now()
			running.Go(func() { generator.Run(ctx) })
			require.Eventually(t, func() bool { // connecting triggers a last relist
				health := generator.Health()
				streamConnected := health.Stream
				return streamConnected && health.Relisted.Sub(startedAt) >= 500*time.Millisecond
			}, waitTimeout, time.Millisecond)

			require.NoError(t, r.KillContainer(ctx, ids["main"]))
			var main pod.Container
			require.Eventually(t, func() bool {
				for _, change := range generator.Changes().Take() {
					if change.UID == p.UID {
						main, _ = change.Observed.Latest("main")
					}
				}
				return main.State == pod.StateExited
			}, waitTimeout, time.Millisecond)
			require.EqualValues(t, 137, main.ExitCode)
		})
	}
}
