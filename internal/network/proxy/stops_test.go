package proxy

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network/services"
)

// withSlowRules runs a test in virtual time. Pod a is the only endpoint, and each later sync takes latency.
func withSlowRules(t *testing.T, latency time.Duration, test func(b *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		b := newFixture(t)
		defer b.start()()
		b.setPodStatus("a", corev1.ConditionTrue, nil)
		b.Set(web())
		b.waitForEndpoints("a")
		b.rules.mu.Lock()
		b.rules.latency = latency
		b.rules.mu.Unlock()
		test(b)
	})
}

func TestStopWaitsForSlowRules(t *testing.T) {
	for _, latency := range []time.Duration{2 * time.Second, nftTimeout - time.Millisecond} {
		for stopped, remaining := range map[string]string{"a": "b", "b": "a"} {
			withSlowRules(t, latency, func(b *fixture) {
				b.setPodStatus("b", corev1.ConditionTrue, nil)
				synctest.Wait() // the sync that adds b is in progress
				defer b.BeginContainerStop(podAt(stopped, "10.1.0.1").UID, true, time.Second)()
				for range 3 {
					require.Equal(b.t, remaining, b.rules.currentEndpoints(), "stopping %s with a latency of %s", stopped, latency)
					time.Sleep(latency)
				}
			})
		}
	}
}

func TestOnlyPodLosesItsTrafficInTimeWithSlowRules(t *testing.T) {
	const grace = time.Minute
	withSlowRules(t, nftTimeout-time.Second, func(b *fixture) {
		defer b.BeginContainerStop("a", true, grace)()
		time.Sleep(grace - applyTimeout - time.Second)
		require.Equal(b.t, "a", b.rules.currentEndpoints(), "the margin is at most the longest wait for the rules")
		time.Sleep(applyTimeout + time.Second - drainTime)
		require.Empty(b.t, b.rules.currentEndpoints())
	})
}

// On a busy machine, the status that shows the exit may come long after the stop.
func TestStoppedPodGetsNoTrafficOnItsOldStatus(t *testing.T) {
	withSlowRules(t, 0, func(b *fixture) {
		b.setPodStatus("b", corev1.ConditionTrue, nil)
		b.BeginContainerStop("a", true, time.Second)()
		time.Sleep(5 * drainingHoldTime)
		require.Equal(b.t, "b", b.rules.currentEndpoints())

		before, _ := b.Pods.Get("a")
		inspected := before
		inspected.Observed.TakenAt = time.Now()
		b.PodChanged(before, inspected)
		time.Sleep(2 * drainingHoldTime)
		require.Equal(b.t, "ab", b.rules.currentEndpoints())
	})
}

// hangingRules time out like a Table, which tries an update and then a replacement, while hangs is set.
type hangingRules struct {
	*fakeRules
	hangs atomic.Bool
}

func (r *hangingRules) Apply(ctx context.Context, states []services.State) error {
	if !r.hangs.Load() {
		return r.fakeRules.Apply(ctx, states)
	}
	time.Sleep(2 * nftTimeout)
	return errNFTTimeout
}

func TestHangingNFTDelaysOnlyTheFirstStop(t *testing.T) {
	withSlowRules(t, 2*time.Second, func(b *fixture) {
		synctest.Wait()
		rules := &hangingRules{fakeRules: b.rules}
		b.Rules = rules
		stopTakes := func() time.Duration {
			began := time.Now()
			b.BeginContainerStop("a", false, time.Hour)()
			defer time.Sleep(time.Minute)
			return time.Since(began)
		}
		rules.hangs.Store(true)
		require.Equal(b.t, applyTimeout, stopTakes())
		require.Equal(b.t, stalledApplyTimeout, stopTakes())
		rules.hangs.Store(false)
		time.Sleep(time.Minute)
		require.GreaterOrEqual(b.t, stopTakes(), 2*time.Second, "nft has recovered")
	})
}
