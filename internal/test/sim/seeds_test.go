package sim

import (
	"cmp"
	"flag"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// The default seeds are fixed, and few enough for every test run.
const (
	defaultSeeds = 60
	firstSeed    = 1
)

var (
	seedCount = flag.Int("sim.n", 0, "number of simulation runs of each scenario; 0 means the default number")
	seedTotal = flag.Int("sim.total", 0, "minimum number of simulation runs, spread evenly over the selected scenarios; excludes -sim.n")
	seedFirst = flag.Uint64("sim.seed", 0, "seed of the first run; 0 means the fixed default (for random ones: -sim.seed=$RANDOM$RANDOM)")
)

// seededScenarios holds the names of the tests that call runSeeds. It needs no lock: the tests register one after another,
// and package testing resumes parallel tests only when all tests have started.
var seededScenarios = map[string]bool{}

// runSeeds runs the seeds that the flags select: by default the first count, and only the first seed with -short.
// It calls t.Parallel, so only a top-level test may call it, and only once.
func runSeeds(t *testing.T, count int, with func(w *simulation, seed uint64)) {
	t.Helper()
	require.False(t, *seedCount < 0 || *seedTotal < 0, "-sim.n and -sim.total must not be negative")
	require.False(t, *seedCount > 0 && *seedTotal > 0, "-sim.n and -sim.total exclude each other")
	seededScenarios[t.Name()] = true
	t.Parallel()
	if testing.Short() {
		count = 1
	}
	shareOfTotal := (*seedTotal + len(seededScenarios) - 1) / len(seededScenarios) // rounded up
	n, first := cmp.Or(*seedCount, shareOfTotal, count), cmp.Or(*seedFirst, firstSeed)
	t.Logf("%d runs from seed %d", n, first)
	const shards = 4
	test := t.Name()
	t.Run("seeds", func(t *testing.T) {
		for shard := range shards {
			t.Run(strconv.Itoa(shard), func(t *testing.T) {
				t.Parallel()
				for i := shard; i < n; i += shards {
					runSeed(t, test, first+uint64(i), with)
				}
			})
		}
	})
}

func runSeed(t *testing.T, test string, seed uint64, with func(w *simulation, seed uint64)) {
	t.Helper()
	if text, w := simulate(seed, with); text != "" {
		t.Errorf("seed %d fails: go test ./internal/test/sim -run '^%s$' -sim.n=1 -sim.seed=%d -v\n%s\n%s",
			seed, test, seed, text, w.logTail())
	}
}
