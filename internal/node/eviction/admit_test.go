package eviction_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
)

func TestRestoreDelayAcrossReboot(t *testing.T) {
	evicted := pod.Timestamp{BootID: "first", Boot: time.Hour, Wall: time.Unix(1e9, 0)}
	for name, c := range map[string]struct {
		boot         string
		uptime, wall time.Duration
		resumes      bool
	}{
		"clock set back, long uptime":  {"second", 5 * time.Minute, -24 * time.Hour, true},
		"clock set back, short uptime": {"second", time.Minute, -24 * time.Hour, false},
		"long power failure":           {"second", time.Minute, time.Hour, true},
		"same boot":                    {"first", time.Hour + time.Minute, time.Minute, false},
	} {
		now := pod.Timestamp{BootID: c.boot, Boot: c.uptime, Wall: evicted.Wall.Add(c.wall)}
		_, resumes := eviction.NextToRestore([]eviction.Evicted{{Pod: newPod("a", 0, "", ""), At: evicted}}, nil, now, 5*time.Minute)
		require.Equal(t, c.resumes, resumes, name)
	}
}
