package pullprogress

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const mib = 1 << 20

// look is a sample at a time after the begin of the pull.
type look struct {
	at   time.Duration
	s    Sample
	want []Notice
}

// TestCourse: what is told of a pull, and when.
func TestCourse(t *testing.T) {
	began := time.Unix(1000, 0)
	for name, looks := range map[string][]look{
		"steps double, and the speed is that since the last": {
			{2 * time.Second, Sample{0, 980 * mib, true}, nil},
			{29 * time.Second, Sample{270 * mib, 980 * mib, true}, nil},
			{32 * time.Second, Sample{300 * mib, 980 * mib, true}, []Notice{{Progress, "300 of 980 MiB (30%), 10.0 MiB/s"}}},
			{90 * time.Second, Sample{400 * mib, 980 * mib, true}, nil},
			{92 * time.Second, Sample{420 * mib, 980 * mib, true}, []Notice{{Progress, "420 of 980 MiB (42%), 2.0 MiB/s"}}},
			{151 * time.Second, Sample{430 * mib, 980 * mib, true}, nil},
			{212 * time.Second, Sample{432 * mib, 980 * mib, true}, []Notice{{Progress, "432 of 980 MiB (44%), 102.4 KiB/s"}}},
		},
		"what was here before is no speed": {
			{2 * time.Second, Sample{500 * mib, 1000 * mib, true}, nil},
			{32 * time.Second, Sample{530 * mib, 1000 * mib, true}, []Notice{{Progress, "530 of 1000 MiB (53%), 1.0 MiB/s"}}},
		},
		"a stall is told once, and the next one again": {
			{2 * time.Second, Sample{mib, 10 * mib, true}, nil},
			{61 * time.Second, Sample{mib, 10 * mib, true}, []Notice{{Progress, "1 of 10 MiB (10%), 0.0 B/s"}}},
			{62 * time.Second, Sample{mib, 10 * mib, true}, []Notice{{Stalled, "nothing has arrived for 1m0s; 1 of 10 MiB (10%) are here"}}},
			{300 * time.Second, Sample{mib, 10 * mib, true}, nil},
			{302 * time.Second, Sample{2 * mib, 10 * mib, true}, nil},
			{362 * time.Second, Sample{2 * mib, 10 * mib, true}, []Notice{{Stalled, "nothing has arrived for 1m0s; 2 of 10 MiB (20%) are here"}}},
		},
		"a registry that says nothing at all": {
			{30 * time.Second, Sample{}, nil},
			{62 * time.Second, Sample{}, []Notice{{Stalled, "nothing has arrived for 1m2s"}}},
		},
		"unpacking is no stall": {
			{2 * time.Second, Sample{9 * mib, 10 * mib, true}, nil},
			{20 * time.Second, Sample{10 * mib, 10 * mib, false}, nil},
			{200 * time.Second, Sample{10 * mib, 10 * mib, false}, []Notice{{Progress, "all 10 MiB are here and are being unpacked"}}},
		},
		"nor are layers that the runtime needs no more": {
			{2 * time.Second, Sample{5 * mib, 10 * mib, false}, nil},
			{29 * time.Second, Sample{5 * mib, 10 * mib, false}, nil},
			{200 * time.Second, Sample{5 * mib, 10 * mib, false}, []Notice{{Progress, "5 of 10 MiB (50%), 0.0 B/s"}}},
		},
		"what begins anew moves, and shows what was there": {
			{2 * time.Second, Sample{8 * mib, 10 * mib, true}, nil},
			{29 * time.Second, Sample{1 * mib, 10 * mib, true}, nil},
			{80 * time.Second, Sample{2 * mib, 10 * mib, true}, []Notice{{Progress, "8 of 10 MiB (80%), 0.0 B/s"}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := Begin(began)
			for _, l := range looks {
				var got []Notice
				c, got = c.Next(l.s, began.Add(l.at))
				require.Equal(t, l.want, got, "at %v", l.at)
			}
		})
	}
}

// TestCourseBounds: whatever a pull does, what it shows never falls and is never
// more than all, and it says little.
func TestCourseBounds(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 1))
		now := time.Unix(1000, 0)
		c, told, before := Begin(now), map[Kind]int{}, int64(0)
		for range 500 {
			now = now.Add(time.Duration(random.IntN(120)) * time.Second)
			s := Sample{TotalBytes: 10 * mib, Receiving: random.IntN(3) > 0}
			if s.DoneBytes = before; random.IntN(3) == 0 {
				s.DoneBytes = random.Int64N(12 * mib)
			}
			var out []Notice
			c, out = c.Next(s, now)
			require.GreaterOrEqual(t, c.Seen.DoneBytes, before)
			require.LessOrEqual(t, c.Seen.DoneBytes, c.Seen.TotalBytes)
			before = c.Seen.DoneBytes
			for _, n := range out {
				told[n.Kind]++
			}
		}
		require.LessOrEqual(t, told[Progress], maxSteps, "seed %d", seed)
		require.LessOrEqual(t, told[Stalled], maxStalls, "seed %d", seed)
	}
}

// TestWaiting: what a container says that waits.
func TestWaiting(t *testing.T) {
	require.Empty(t, Course{}.Waiting())
	require.Equal(t, "pulling image: 42% of 980 MiB", Course{Seen: Sample{DoneBytes: 412 * mib, TotalBytes: 980 * mib}}.Waiting())
	require.Equal(t, "pulling image: unpacking 2.5 GiB", Course{Seen: Sample{DoneBytes: 2560 * mib, TotalBytes: 2560 * mib}}.Waiting())
	require.Equal(t, "pulling image: 0% of 12 KiB", Course{Seen: Sample{TotalBytes: 12 << 10}}.Waiting())
	require.Equal(t, "pulling image: 50% of 12 B", Course{Seen: Sample{DoneBytes: 6, TotalBytes: 12}}.Waiting())
}
