package tagwatch

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/runtime"
)

// cutThrice is the schedule of a follower whose download advances three times, and is then refused.
const cutThrice = "0 1 * * *"

// interrupted is the schedule of a follower whose download the previous agent has left unfinished.
const interrupted = "0 5 1 6 *"

// cuttingRegistry fails all pulls, and records their times.
type cuttingRegistry struct {
	fakeNode
	mu    sync.Mutex
	start time.Time
	times map[string][]time.Duration
}

func (r *cuttingRegistry) PullTag(_ context.Context, tag string, _ prereq.PrePullOptions) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.times[tag] = append(r.times[tag], time.Since(r.start))
	return pod.Errorf(pod.ClassUnavailable, runtime.ReasonRegistry, "unreachable")
}

func (r *cuttingRegistry) PartialBytes(_ context.Context, tag string) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch tag {
	case interrupted:
		return 1, nil
	case cutThrice:
		return int64(min(len(r.times[tag]), 3)), nil
	}
	return 0, nil
}

func openStore(t *testing.T) *store.Store {
	t.Helper()
	db, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// checksWithin runs a watcher for a period, with one follower for each schedule. It returns the times of the checks by schedule.
func checksWithin(t *testing.T, period time.Duration, schedules ...string) (w *Watcher, times map[string][]time.Duration) {
	t.Helper()
	var followers []controller.Follower
	for _, s := range schedules {
		followers = append(followers, controller.Follower{
			Key: apps.ParseKey("deployment/" + s), Schedule: s, Tags: map[string]prereq.PrePullOptions{s: {}},
		})
	}
	images := &cuttingRegistry{times: map[string][]time.Duration{}, start: time.Now()}
	w = &Watcher{
		Followers: func(context.Context) ([]controller.Follower, error) { return followers, nil },
		Report:    func(_ context.Context, e controller.TagsChecked) { require.Empty(t, e.Builds) },
		Warn:      func(apps.Key, string) {}, Images: images, Store: openStore(t), Synced: func() bool { return true },
	}
	w.Load()
	ctx, cancel := context.WithTimeout(t.Context(), period)
	defer cancel()
	require.NoError(t, w.Run(ctx))
	return w, images.times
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

// stuckRegistry has delivered a part of each tag, and is unreachable. The node has the given builds.
type stuckRegistry struct {
	fakeNode
	builds map[string]local.Tagged
}

func (*stuckRegistry) PullTag(context.Context, string, prereq.PrePullOptions) error {
	return pod.Errorf(pod.ClassUnavailable, runtime.ReasonRegistry, "unreachable")
}

func (*stuckRegistry) PartialBytes(context.Context, string) (int64, error) { return 1, nil }

func (r *stuckRegistry) ReadTag(_ context.Context, tag string) (local.Tagged, error) {
	return r.builds[tag], nil
}

func TestOnlyBuildsFromArchivesPassACutDownload(t *testing.T) {
	var reported map[string]tags.Build
	w := &Watcher{
		Report: func(_ context.Context, e controller.TagsChecked) { reported = e.Builds }, Store: openStore(t), Warn: func(apps.Key, string) {},
		Images: &stuckRegistry{builds: map[string]local.Tagged{"web": {ID: "usb", Digest: "d"}, "api": {ID: "pulled", Pulled: true}}},
	}
	f := controller.Follower{Tags: map[string]prereq.PrePullOptions{"web": {}, "api": {}}}
	w.refreshTags([]controller.Follower{f})
	require.False(t, w.check(t.Context(), f, w.tags))
	require.Equal(t, map[string]tags.Build{"web": {ID: "usb", Name: "web@d"}}, reported)
}

func TestStoredTagsCountAsFollowedUntilAllSourcesAreRead(t *testing.T) {
	w := &Watcher{Store: openStore(t)}
	require.NoError(t, w.Store.PutEntry(string(records), "web", record{NodeID: "good"}))
	w.Load()
	require.Equal(t, []string{"web"}, w.Followed())
	w.publishFollowed(nil, true)
	require.Empty(t, w.Followed())
}
