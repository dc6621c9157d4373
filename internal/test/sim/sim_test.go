package sim

import (
	"flag"
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"k8s.io/klog/v2"
)

var logLines = flag.Int("sim.lines", 45, "how many log lines a failed run prints")

func TestMain(m *testing.M) {
	klog.SetLogger(klog.Logger{}) // the production code logs every injected fault
	debug.SetGCPercent(400)       // the heap is small, so the default would collect all the time
	m.Run()
}

// TestSimulator runs random simulations. A failure prints the command that replays it.
func TestSimulator(t *testing.T) {
	runSeeds(t, defaultSeeds, nil)
	runSeed(t, t.Name(), 17916522, nil) // a pod is deleted on a full disk, after its worker's flush has failed
}

// simulate runs the simulation for one seed, and returns its failure or "". If set, with adds optional models.
func simulate(seed uint64, with func(w *simulation, seed uint64)) (failure string, w *simulation) {
	w = newSimulation(seed)
	if with != nil {
		with(w, seed)
	}
	if w.rollouts == nil && w.storage == nil && w.csi == nil && w.objectNode == nil && w.commands == nil && w.cluster == nil {
		w.startLogs(seed)
	}
	return w.failureOf(w.runSelectedScenario), w
}

// failureOf runs a scenario, and returns its failure or "".
func (w *simulation) failureOf(scenario func()) (failure string) {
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
	scenario()
	return ""
}

func (w *simulation) runSelectedScenario() {
	switch {
	case w.updates != nil:
		w.updates.runScenario()
	case w.releases != nil:
		w.releases.runScenario()
	case w.commands != nil:
		w.commands.runScenario()
	case w.cluster != nil:
		w.cluster.runScenario()
	default:
		w.runScenario()
	}
}

func withInjections(w *simulation, seed uint64) { w.injector = newInjector(w, seed) }

func withRollouts(w *simulation, seed uint64) { w.rollouts = newRollouts(w, seed) }

// runScenario runs the default scenario: pods under fault injection, a fault-free period in which they must converge, and the
// deletion of all pods.
func (w *simulation) runScenario() {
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
	w.rollouts.awaitQuiet()
	w.checkConverged()
	w.csi.checkConverged()
	w.workloads.remove()
	w.storage.finish()
	w.removeAll()
}

// removeAll removes the user's pods, and checks that the node ends up empty.
func (w *simulation) removeAll() {
	for _, key := range sortedByKey(w.user.desired) {
		w.user.remove(key, nil)
	}
	w.run(w.now + cleanupBound)
	w.checkNoLeaks()
	w.csi.checkNoLeaks()
}
