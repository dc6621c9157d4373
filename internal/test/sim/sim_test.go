package sim

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/klog/v2"
)

// A seed gives the same history for ever only with the generator that it was found with.
// generatorVersion grows with every change of what is drawn; what a version adds is left out
// for seeds of those before it, down to oldestGenerator. Still older ones are only history.
const (
	generatorVersion = 11
	oldestGenerator  = 11
)

// seed names a history.
type seed struct{ number, generator uint64 }

func newest(number uint64) seed { return seed{number, generatorVersion} }

// Seeds that are run when none are asked for: few enough for every test run, and
// always the same.
const (
	defaultSeeds = 60
	firstSeed    = 1
)

var (
	seedCount       = flag.Int("sim.n", 0, "number of histories; 0 means the default number")
	seedGenerator   = flag.Uint64("sim.generator", generatorVersion, "version of the generator that the seeds were found with")
	seedFirst       = flag.Uint64("sim.seed", 0, "seed of the first history; 0 means the fixed default (for random ones: -sim.seed=$RANDOM$RANDOM)")
	transcriptLines = flag.Int("sim.lines", 45, "how many lines of its history a failure prints")
)

func TestMain(m *testing.M) {
	klog.SetLogger(klog.Logger{}) // the shipped code logs every injected fault
	m.Run()
}

// TestSimulator runs histories. On a failure the first line says how to run the
// same history again.
func TestSimulator(t *testing.T) {
	playHistories(t, defaultSeeds, "testdata/seeds/*.txt", nil)
}

// playHistories runs the histories that the flags ask for, so many when they do not say,
// and those that found something once where no seed is asked for; pattern is where those
// are.
func playHistories(t *testing.T, count int, pattern string, with func(w *world, seed uint64)) {
	t.Helper()
	n, first := *seedCount, *seedFirst
	if n <= 0 {
		n = count
	}
	var seeds []seed
	if first == 0 {
		first, seeds = firstSeed, knownSeeds(t, pattern)
	}
	for i := range n {
		seeds = append(seeds, seed{first + uint64(i), *seedGenerator})
	}
	const lanes = 4
	test := t.Name()
	t.Run("histories", func(t *testing.T) {
		for lane := range lanes {
			t.Run(strconv.Itoa(lane), func(t *testing.T) {
				t.Parallel()
				for i := lane; i < len(seeds); i += lanes {
					runSeed(t, test, seeds[i], with)
				}
			})
		}
	})
}

func runSeed(t *testing.T, test string, s seed, with func(w *world, seed uint64)) {
	t.Helper()
	if text, w := history(s, with); text != "" {
		t.Errorf("seed %d fails: go test ./internal/test/sim -run '^%s$' -sim.n=1 -sim.seed=%d -sim.generator=%d -v\n%s\n%s",
			s.number, test, s.number, s.generator, text, w.transcript())
	}
}

// knownSeeds are those that found something once, see testdata.
func knownSeeds(t *testing.T, pattern string) []seed {
	t.Helper()
	files, err := filepath.Glob(pattern)
	require.NoError(t, err)
	var seeds []seed
	for _, name := range files {
		f, err := os.Open(name)
		require.NoError(t, err)
		generator := uint64(0)
		for lines := bufio.NewScanner(f); lines.Scan(); {
			line := strings.TrimSpace(lines.Text())
			if version, ok := strings.CutPrefix(line, "# generator "); ok {
				generator, err = strconv.ParseUint(version, 10, 64)
				require.NoError(t, err, "%s: %s", name, line)
			}
			if line == "" || strings.HasPrefix(line, "#") || generator < oldestGenerator {
				continue
			}
			number, err := strconv.ParseUint(strings.Fields(line)[0], 10, 64)
			require.NoError(t, err, "%s: %s", name, line)
			seeds = append(seeds, seed{number, generator})
		}
		require.NoError(t, f.Close())
	}
	return seeds
}

// history plays one seed from the first pod to the last and says what went
// wrong, if anything did. with adds to the world what only some histories have.
func history(s seed, with func(w *world, seed uint64)) (failure string, w *world) {
	w = newWorld(s)
	if with != nil {
		with(w, s.number)
	}
	if w.rollouts == nil && w.storage == nil && w.csi == nil && w.updates == nil && w.commands == nil && w.cluster == nil {
		w.startLogs(s.number)
	}
	defer func() {
		if w.agent != nil {
			w.agent.scheduler.kill()
		}
		if w.logs != nil {
			if err := w.logs.close(); err != nil && failure == "" {
				failure = err.Error()
			}
		}
	}()
	defer func() {
		switch r := recover().(type) {
		case nil:
		case violation:
			failure = r.text
		default:
			failure = fmt.Sprintf("panic: %v\n%s", r, debug.Stack())
		}
	}()
	switch {
	case w.updates != nil:
		w.updates.play()
	case w.commands != nil:
		w.commands.play()
	case w.cluster != nil:
		w.cluster.play()
	default:
		w.play()
	}
	return "", w
}

func withInjections(w *world, seed uint64) { w.sets = newSets(w, seed) }

func withRollouts(w *world, seed uint64) { w.rollouts = newRollouts(w, seed) }

// play is the course of every history: pods and misfortune, then quiet, in which
// everything has to come right, then the end of all pods.
func (w *world) play() {
	w.startAgent()
	for range 1 + w.rng.IntN(2) {
		w.chaos.add()
	}
	w.rollouts.begin()
	w.chaos.start()
	w.sets.start()
	w.rollouts.start()
	w.workloads.start()
	w.storage.start()
	w.run(w.between(3*time.Minute, 25*time.Minute))
	w.chaos.stop()
	w.run(w.now + calmBound)
	w.goals()
	w.csi.goals()
	w.workloads.remove()
	w.storage.finish()
	w.removeAll()
}

// removeAll removes the user's pods, and checks that the node ends up empty.
func (w *world) removeAll() {
	for _, key := range sortedByKey(w.user.wanted) {
		w.user.remove(key, nil)
	}
	w.run(w.now + endBound)
	w.nothingLeft()
	w.csi.nothingLeft()
}
