package eviction_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
)

func TestLimitBackoffGrowsAndResets(t *testing.T) {
	now := pod.Timestamp{Boot: time.Hour, BootID: "first"}
	var all eviction.LimitBackoffs
	for _, seconds := range []int{0, 10, 20, 40, 80, 160, 300, 300} {
		all = all.With("a", now)
		require.Equal(t, time.Duration(seconds)*time.Second, all["a"].Delay())
		now = now.Add(all["a"].Delay() + 9*time.Minute)
	}
	require.Zero(t, all.With("b", now)["b"].Delay(), "another pod")
	require.Len(t, all.With("b", now.Add(time.Minute)), 1, "expired entries are dropped")
	require.Zero(t, all.With("a", now.Add(time.Minute))["a"].Delay(), "after running for ten minutes")
	require.Zero(t, all.With("a", pod.Timestamp{BootID: "second"})["a"].Delay(), "after a boot")
}

func TestBackoffEndsOnTimeOrWithBoot(t *testing.T) {
	evicted := pod.Timestamp{Boot: time.Hour, BootID: "first"}
	waiting := []eviction.Evicted{{Pod: newPod("a", 0, "", ""), Signal: eviction.PodLimit, At: evicted, Backoff: new(time.Minute)}}
	for now, want := range map[pod.Timestamp]bool{evicted.Add(59 * time.Second): false, evicted.Add(time.Minute): true, {BootID: "second"}: true} {
		_, resumes := eviction.NextToRestore(waiting, nil, now, 5*time.Minute)
		require.Equal(t, want, resumes, now)
	}
}
