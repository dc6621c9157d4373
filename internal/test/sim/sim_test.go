package sim

import (
	"cmp"
	"flag"
	"fmt"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"k8s.io/klog/v2"
)

// The default seeds are fixed, and few enough for every test run.
const (
	defaultSeeds = 60
	firstSeed    = 1
)

var (
	seedCount       = flag.Int("sim.n", 0, "number of histories; 0 means the default number")
	seedFirst       = flag.Uint64("sim.seed", 0, "seed of the first history; 0 means the fixed default (for random ones: -sim.seed=$RANDOM$RANDOM)")
	transcriptLines = flag.Int("sim.lines", 45, "how many lines of its history a failure prints")
)

func TestMain(m *testing.M) {
	klog.SetLogger(klog.Logger{}) // the shipped code logs every injected fault
	m.Run()
}

// TestSimulator runs random histories. A failure prints the command that replays it.
func TestSimulator(t *testing.T) {
	playHistories(t, defaultSeeds, nil)
}

// playHistories runs the seeds that the flags select, by default the first count.
func playHistories(t *testing.T, count int, with func(w *world, seed uint64)) {
	t.Helper()
	n, first := cmp.Or(*seedCount, count), cmp.Or(*seedFirst, firstSeed)
	const lanes = 4
	test := t.Name()
	t.Run("histories", func(t *testing.T) {
		for lane := range lanes {
			t.Run(strconv.Itoa(lane), func(t *testing.T) {
				t.Parallel()
				for i := lane; i < n; i += lanes {
					runSeed(t, test, first+uint64(i), with)
				}
			})
		}
	})
}

func runSeed(t *testing.T, test string, seed uint64, with func(w *world, seed uint64)) {
	t.Helper()
	if text, w := runHistory(seed, with); text != "" {
		t.Errorf("seed %d fails: go test ./internal/test/sim -run '^%s$' -sim.n=1 -sim.seed=%d -v\n%s\n%s",
			seed, test, seed, text, w.transcript())
	}
}

// runHistory runs the simulation for one seed, and returns its failure or "". If set, with adds optional models to the
// world.
func runHistory(seed uint64, with func(w *world, seed uint64)) (failure string, w *world) {
	w = newWorld(seed)
	if with != nil {
		with(w, seed)
	}
	if w.rollouts == nil && w.storage == nil && w.csi == nil && w.updates == nil && w.commands == nil && w.cluster == nil {
		w.startLogs(seed)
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

func withInjections(w *world, seed uint64) { w.injector = newInjector(w, seed) }

func withRollouts(w *world, seed uint64) { w.rollouts = newRollouts(w, seed) }

// play runs the default history: pods under fault injection, a fault-free period in which they must converge, and the
// deletion of all pods.
func (w *world) play() {
	w.startAgent()
	for range 1 + w.rng.IntN(2) {
		w.chaos.add()
	}
	w.rollouts.addPods()
	w.chaos.start()
	w.injector.start()
	w.rollouts.start()
	w.workloads.start()
	w.storage.start()
	w.run(w.between(3*time.Minute, 25*time.Minute))
	w.chaos.stop()
	w.run(w.now + convergenceBound)
	w.checkConverged()
	w.csi.checkConverged()
	w.workloads.remove()
	w.storage.finish()
	w.removeAll()
}

// removeAll removes the user's pods, and checks that the node ends up empty.
func (w *world) removeAll() {
	for _, key := range sortedByKey(w.user.desired) {
		w.user.remove(key, nil)
	}
	w.run(w.now + cleanupBound)
	w.checkNoLeaks()
	w.csi.checkNoLeaks()
}
