package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// An image has changed files before the upgrade, but those changes are no migration of the newer data.
func TestFailedUndoIsJudgedOnlyByItsOwnRuns(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		writes bool
		reason string
	}{
		"only exits": {false, apps.ReasonRolledBack},
		"writes":     {true, apps.ReasonProgressDeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			var dataIsNewer atomic.Bool
			old := func(ctx context.Context, p *fakecri.Process) int {
				if dataIsNewer.Load() {
					p.Sleep(12 * time.Second)
					return 1
				}
				select {
				case <-ctx.Done():
				case <-p.Terminated():
				}
				return 0
			}
			withRolloutsOf(t, 1, map[string]fakecri.Program{"app:old": old}, func(r *rolloutFixture) {
				release := func(tag string, wait time.Duration) {
					r.mainContainer().Image = "app:" + tag
					r.applyFor(wait)
				}
				r.mountClaim("data")
				release("old", time.Minute)
				r.dataChecker.changeFile()
				uid := r.uid("web-0")
				release("2", time.Minute)
				dataIsNewer.Store(true)
				if c.writes {
					r.dataChecker.changeFileIn(10 * time.Second)
				}
				release("old", 70*time.Second)
				require.Equal(r, uid, r.uid("web-0"), "all three releases are swaps")
				require.Equal(r, c.reason, r.rollout("web").Reason, r.rollout("web").Message)
			})
		})
	}
}
