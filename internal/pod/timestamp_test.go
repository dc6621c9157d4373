package pod_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
)

func noon() time.Time { return time.Date(2031, 5, 4, 12, 0, 0, 0, time.UTC) }

func timestamp(boot string, wall, uptime time.Duration) pod.Timestamp {
	return pod.Timestamp{Wall: noon().Add(wall), Boot: uptime, BootID: boot}
}

// Durations use the boot clock within one boot and the wall clock across boots, and are never negative (INV-14).
func TestTimestampSinceAndUntil(t *testing.T) {
	now := timestamp("a", 0, time.Hour)
	for _, c := range []struct {
		name         string
		then         pod.Timestamp
		since, until time.Duration
	}{
		{"now", now, 0, 0},
		{"earlier in this boot", now.Add(-time.Minute), time.Minute, 0},
		{"later in this boot", now.Add(time.Minute), 0, time.Minute},
		{"the wall clock was stepped back", timestamp("a", 2*time.Hour, 59*time.Minute), time.Minute, 0},
		{"the wall clock was stepped forward", timestamp("a", -2*time.Hour, 59*time.Minute), time.Minute, 0},
		{"before a reboot", timestamp("b", -10*time.Minute, 400*time.Hour), 10 * time.Minute, 0},
		{"a deadline from before the reboot", timestamp("b", 10*time.Minute, 400*time.Hour), 0, 10 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.since, c.then.Since(now))
			require.Equal(t, c.until, c.then.Until(now))
			require.Equal(t, c.since > 0, c.then.Before(now))
		})
	}
}

func TestTimestampAddMovesBothClocks(t *testing.T) {
	require.Equal(t, timestamp("a", time.Second, time.Hour+time.Second), timestamp("a", 0, time.Hour).Add(time.Second))
}

func TestTimestampIsZero(t *testing.T) {
	require.True(t, pod.Timestamp{}.IsZero())
	require.False(t, pod.Timestamp{Wall: noon()}.IsZero())
	require.False(t, pod.Timestamp{Boot: 1}.IsZero())
	require.False(t, pod.Timestamp{BootID: "a"}.IsZero())
}

func TestEarliest(t *testing.T) {
	never, soon, late := pod.Timestamp{}, timestamp("a", 0, time.Second), timestamp("a", 0, time.Minute)
	require.Equal(t, soon, pod.Earliest(soon, late))
	require.Equal(t, soon, pod.Earliest(late, soon))
	require.Equal(t, soon, pod.Earliest(soon, never))
	require.Equal(t, soon, pod.Earliest(never, soon))
	require.Equal(t, never, pod.Earliest(never, never))
}

// Rebasing changes only the timestamps of an earlier boot.
func TestRebase(t *testing.T) {
	now := timestamp("b", 10*time.Minute, time.Minute)
	past, future := timestamp("a", 0, time.Hour), timestamp("a", 15*time.Minute, 2*time.Hour)
	require.Equal(t, timestamp("b", 0, -9*time.Minute), past.Rebase(now))
	require.Equal(t, 10*time.Minute, past.Rebase(now).Since(now))
	require.Equal(t, timestamp("b", 15*time.Minute, time.Minute), future.Rebase(now), "a past event is never after now")

	require.Equal(t, now.Add(5*time.Minute), future.RebaseAhead(now, time.Hour))
	require.Equal(t, now.Add(time.Second), future.RebaseAhead(now, time.Second), "the delay is capped")
	require.Equal(t, now, past.RebaseAhead(now, time.Hour), "an expired deadline becomes now")

	for _, s := range []pod.Timestamp{{}, timestamp("b", 0, time.Hour), timestamp("b", 0, 0)} {
		require.Equal(t, s, s.Rebase(now))
		require.Equal(t, s, s.RebaseAhead(now, time.Second))
	}
}

// TestNextAttempt checks the next attempt number.
func TestNextAttempt(t *testing.T) {
	for _, c := range []struct {
		rec  pod.ContainerRecord
		next uint32
	}{
		{pod.ContainerRecord{}, 0},
		{pod.ContainerRecord{Attempts: 3}, 3},
		{pod.ContainerRecord{Attempts: 3, Retry: true}, 2},
		{pod.ContainerRecord{Retry: true}, 0},
	} {
		require.Equal(t, c.next, c.rec.Next())
	}
}

func TestFromWallTime(t *testing.T) {
	now := timestamp("a", 0, time.Hour)
	require.Equal(t, now.Add(-time.Minute), pod.FromWallTime(noon().Add(-time.Minute), now))
	require.Equal(t, now, pod.FromWallTime(noon(), now))
	require.Equal(t, now, pod.FromWallTime(noon().Add(time.Minute), now), "a future time becomes now")
	require.Equal(t, now, pod.FromWallTime(time.Time{}, now), "the zero time becomes now")
}

func TestTimestampSurvivesJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := timestamp(rapid.String().Draw(t, "boot"), time.Duration(rapid.Int64Range(-1e15, 1e15).Draw(t, "wall")),
			time.Duration(rapid.Int64().Draw(t, "up")))
		text, err := json.Marshal(s)
		require.NoError(t, err)
		var back pod.Timestamp
		require.NoError(t, json.Unmarshal(text, &back))
		require.True(t, s.Wall.Equal(back.Wall))
		require.Equal(t, s.Boot, back.Boot)
	})
}

// Since and Until are never both positive, for any clock readings.
func TestTimestampOrder(t *testing.T) {
	draw := func(t *rapid.T, label string) pod.Timestamp {
		return timestamp(rapid.SampledFrom([]string{"a", "b"}).Draw(t, label), time.Duration(rapid.Int64Range(-1e12, 1e12).Draw(t, label)),
			time.Duration(rapid.Int64Range(0, 1e12).Draw(t, label)))
	}
	rapid.Check(t, func(t *rapid.T) {
		a, b := draw(t, "a"), draw(t, "b")
		require.GreaterOrEqual(t, a.Since(b), time.Duration(0))
		require.GreaterOrEqual(t, a.Until(b), time.Duration(0))
		require.Zero(t, min(a.Since(b), a.Until(b)))
		require.Equal(t, a.Since(b), b.Until(a))
		require.Equal(t, a.Before(b), b.Until(a) > 0 || a.Since(b) > 0)
	})
}
