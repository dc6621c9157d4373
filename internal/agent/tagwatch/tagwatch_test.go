package tagwatch

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// cutThrice is the schedule of a follower whose download is cut three times.
const cutThrice = "0 1 * * *"

// interrupted is the schedule of a follower whose download the previous agent has left unfinished.
const interrupted = "0 5 1 6 *"

// checksWithin runs a watcher for a period, with one follower for each schedule. It returns the times of the checks by schedule.
func checksWithin(t *testing.T, period time.Duration, schedules ...string) (w *Watcher, times map[string][]time.Duration) {
	t.Helper()
	var followers []podmanager.Follower
	for _, s := range schedules {
		followers = append(followers, podmanager.Follower{
			Key: apps.ParseKey("deployment/" + s), Schedule: s, Tags: map[string]pod.PrePullOptions{s: {}},
		})
	}
	var mu sync.Mutex
	times, start := map[string][]time.Duration{}, time.Now()
	w = &Watcher{
		Followers: func(context.Context) ([]podmanager.Follower, error) { return followers, nil },
		Check: func(_ context.Context, tag string, _ pod.PrePullOptions) images.TagCheck {
			mu.Lock()
			defer mu.Unlock()
			times[tag] = append(times[tag], time.Since(start))
			return images.TagCheck{Err: errors.New("unreachable"), Cut: tag == cutThrice && len(times[tag]) <= 3}
		},
		HasCutDownload: func(_ context.Context, tag string) (bool, error) { return tag == interrupted, nil },
		Report:         func(_ context.Context, e podmanager.TagsChecked) { require.Empty(t, e.Builds) },
	}
	ctx, cancel := context.WithTimeout(t.Context(), period)
	defer cancel()
	require.NoError(t, w.Run(ctx))
	return w, times
}

func TestChecksFollowTheScheduleAndAreSpreadOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hourly := []string{"30 * * * *", "30 0-23 * * *", "30 * 1-31 * *"}
		w, times := checksWithin(t, 2*time.Hour, append(hourly, "@every 1s", "nonsense", cutThrice, interrupted)...)
		first := map[time.Duration]bool{}
		for _, schedule := range hourly {
			require.Len(t, times[schedule], 2)
			require.Equal(t, time.Hour, times[schedule][1]-times[schedule][0])
			first[times[schedule][0]] = true
		}
		require.Len(t, first, len(hourly))
		require.InDelta(t, 120, len(times["@every 1s"]), 1)
		require.Empty(t, times["nonsense"])
		require.Len(t, times[cutThrice], 4)
		require.Equal(t, []time.Duration{0}, times[interrupted])
		require.Equal(t, "unreachable", w.States()[0].Problem)
	})
}
