package pullprogress

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const mib = 1 << 20

// step is a sample at a time since the start of the pull.
type step struct {
	at   time.Duration
	s    Sample
	want []Notice
}

func sample(done, total int64, receiving bool) Sample {
	return Sample{DoneBytes: done, TotalBytes: total, Receiving: receiving}
}

func TestTracker(t *testing.T) {
	startedAt := time.Unix(1000, 0)
	for name, polls := range map[string][]step{
		"the interval doubles, and speed is measured per interval": {
			{2 * time.Second, sample(0, 980*mib, true), nil},
			{29 * time.Second, sample(270*mib, 980*mib, true), nil},
			{32 * time.Second, sample(300*mib, 980*mib, true), []Notice{{Progress, "300.0 MiB of 980.0 MiB (30%), 10.0 MiB/s"}}},
			{90 * time.Second, sample(400*mib, 980*mib, true), nil},
			{92 * time.Second, sample(420*mib, 980*mib, true), []Notice{{Progress, "420.0 MiB of 980.0 MiB (42%), 2.0 MiB/s"}}},
			{151 * time.Second, sample(430*mib, 980*mib, true), nil},
			{212 * time.Second, sample(432*mib, 980*mib, true), []Notice{{Progress, "432.0 MiB of 980.0 MiB (44%), 102.4 KiB/s"}}},
		},
		"present blobs do not count towards the speed": {
			{2 * time.Second, sample(500*mib, 1000*mib, true), nil},
			{32 * time.Second, sample(530*mib, 1000*mib, true), []Notice{{Progress, "530.0 MiB of 1000.0 MiB (53%), 1.0 MiB/s"}}},
		},
		"each stall is reported once": {
			{2 * time.Second, sample(mib, 10*mib, true), nil},
			{61 * time.Second, sample(mib, 10*mib, true), []Notice{{Progress, "1.0 MiB of 10.0 MiB (10%), 0 B/s"}}},
			{62 * time.Second, sample(mib, 10*mib, true), []Notice{{Stalled, "no data received for 1m0s; 1.0 MiB of 10.0 MiB (10%) downloaded"}}},
			{300 * time.Second, sample(mib, 10*mib, true), nil},
			{302 * time.Second, sample(2*mib, 10*mib, true), nil},
			{362 * time.Second, sample(2*mib, 10*mib, true), []Notice{{Stalled, "no data received for 1m0s; 2.0 MiB of 10.0 MiB (20%) downloaded"}}},
		},
		"waiting for its turn is not a stall": {
			{2 * time.Second, Sample{TotalBytes: mib, Receiving: true, Idle: true}, nil},
			{29 * time.Second, Sample{TotalBytes: mib, Receiving: true, Idle: true, othersReceive: true}, nil},
			{70 * time.Second, Sample{TotalBytes: mib, Receiving: true, Idle: true}, []Notice{{Progress, "0 B of 1.0 MiB (0%), 0 B/s"}}},
			{90 * time.Second, Sample{TotalBytes: mib, Receiving: true, Idle: true}, []Notice{{Stalled, "no data received for 1m1s; 0 B of 1.0 MiB (0%) downloaded"}}},
		},
		"an unresponsive registry": {
			{30 * time.Second, Sample{}, nil},
			{62 * time.Second, Sample{}, []Notice{{Stalled, "no data received for 1m2s"}}},
		},
		"unpacking is not a stall": {
			{2 * time.Second, sample(9*mib, 10*mib, true), nil},
			{20 * time.Second, sample(10*mib, 10*mib, false), nil},
			{200 * time.Second, sample(10*mib, 10*mib, false), []Notice{{Progress, "downloaded 10.0 MiB, unpacking"}}},
		},
		"skipped layers are not a stall": {
			{2 * time.Second, sample(5*mib, 10*mib, false), nil},
			{29 * time.Second, sample(5*mib, 10*mib, false), nil},
			{200 * time.Second, sample(5*mib, 10*mib, false), []Notice{{Progress, "5.0 MiB of 10.0 MiB (50%), 0 B/s"}}},
		},
		"a restarted download neither stalls nor lowers the progress": {
			{2 * time.Second, sample(8*mib, 10*mib, true), nil},
			{29 * time.Second, sample(1*mib, 10*mib, true), nil},
			{80 * time.Second, sample(2*mib, 10*mib, true), []Notice{{Progress, "8.0 MiB of 10.0 MiB (80%), 0 B/s"}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := Begin(startedAt)
			for _, l := range polls {
				var got []Notice
				c, got = c.Next(l.s, startedAt.Add(l.at))
				require.Equal(t, l.want, got, "at %v", l.at)
			}
		})
	}
}

// TestTrackerBounds checks that progress is monotonic and at most 100%, and that notices are limited.
func TestTrackerBounds(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 1))
		now := time.Unix(1000, 0)
		c, noticeCounts, before := Begin(now), map[Kind]int{}, int64(0)
		for range 500 {
			now = now.Add(time.Duration(random.IntN(120)) * time.Second)
			s := Sample{TotalBytes: 10 * mib, Receiving: random.IntN(3) > 0}
			s.DoneBytes = before
			if random.IntN(3) == 0 {
				s.DoneBytes = random.Int64N(12 * mib)
			}
			var out []Notice
			c, out = c.Next(s, now)
			require.GreaterOrEqual(t, c.Latest.DoneBytes, before)
			require.LessOrEqual(t, c.Latest.DoneBytes, c.Latest.TotalBytes)
			before = c.Latest.DoneBytes
			for _, n := range out {
				noticeCounts[n.Kind]++
			}
		}
		require.LessOrEqual(t, noticeCounts[Progress], maxReports, "seed %d", seed)
		require.LessOrEqual(t, noticeCounts[Stalled], maxStalls, "seed %d", seed)
	}
}

func TestWaiting(t *testing.T) {
	require.Empty(t, Tracker{}.Waiting())
	queued, _ := Begin(time.Time{}).Next(Sample{othersReceive: true}, time.Time{})
	require.Equal(t, "pulling image: waiting for other downloads", queued.Waiting())
	require.Equal(t, "pulling image: 42% of 980.0 MiB", Tracker{Latest: Sample{DoneBytes: 412 * mib, TotalBytes: 980 * mib}}.Waiting())
	require.Equal(t, "pulling image: unpacking 2.5 GiB", Tracker{Latest: Sample{DoneBytes: 2560 * mib, TotalBytes: 2560 * mib}}.Waiting())
	require.Equal(t, "pulling image: 0% of 12.0 KiB", Tracker{Latest: Sample{TotalBytes: 12 << 10}}.Waiting())
	require.Equal(t, "pulling image: 50% of 12 B", Tracker{Latest: Sample{DoneBytes: 6, TotalBytes: 12}}.Waiting())
}
