package sim

import (
	"container/heap"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// simTime is monotonic virtual time since the start of the simulation.
type simTime = time.Duration

// epoch is the node's initial wall clock time.
var epoch = time.Date(2031, 5, 4, 3, 2, 1, 0, time.UTC)

// maxWakesPerSecond limits the agent's timer wake-ups per second. More indicate a busy loop.
const maxWakesPerSecond = 500

// simulation is the state of one simulation run.
type simulation struct {
	rng     *rand.Rand
	sockets socketMode

	now             simTime
	seq             uint64
	events          eventHeap
	steps           int
	wakeWindowStart simTime // start of the one-second window in which wakes are counted
	wakes           int

	clockOffset time.Duration // sum of all wall clock steps
	clockSteps  []simTime     // times of those steps
	boots       int
	booted      simTime

	node            *nodeModel
	disk            *disk
	agent           *agent // nil while it is down
	agentGeneration int    // generation of the agent process
	user            *user
	oracle          *oracle
	chaos           *chaos
	dataChanges     *changeModel
	stalls          stallChecks
	logs            *logs       // nil in most runs
	injector        *injector   // likewise
	rollouts        *rollouts   // likewise
	workloads       *workloads  // likewise
	storage         *storage    // likewise
	csi             *csiNode    // likewise
	updates         *updates    // likewise
	releases        *releases   // likewise
	claim           *claimModel // likewise
	objectNode      *objectNode // likewise
	commands        *commands   // likewise
	cluster         *cluster    // likewise

	usedLimits    map[limit]bool // the limits whose exemptions a check has used
	enforcedLimit limit          // the limit whose exemption is switched off, or ""

	sentEvents map[string]bool // the kinds of events that the pod manager received
	lines      []string        // the tail of the log
	hash       uint32          // of the whole log
}

// violation is the panic value for a violated invariant.
type violation struct{ text string }

func newSimulation(seed uint64) *simulation {
	w := &simulation{rng: rand.New(rand.NewPCG(seed, 11)), boots: 1, sentEvents: map[string]bool{}, usedLimits: map[limit]bool{}}
	w.node = &nodeModel{w: w, reservedNames: map[string]string{}, starts: map[string]int{}, presentImages: map[string]bool{}, everPulled: map[string]bool{}}
	w.sockets = socketModeOf(seed)
	w.node.tags = map[string]string{}
	w.disk = &disk{w: w}
	w.disk.deleteStateFile()
	w.user = newUser(w)
	w.oracle = newOracle(w)
	w.chaos = &chaos{w: w}
	w.dataChanges = newChangeModel(w, seed)
	return w
}

// at schedules f for time t.
func (w *simulation) at(t simTime, f func()) {
	w.seq++
	heap.Push(&w.events, event{at: max(t, w.now), seq: w.seq, run: f})
}

func (w *simulation) after(d time.Duration, f func()) { w.at(w.now+d, f) }

// run processes events up to the given time, and checks the invariants after each.
func (w *simulation) run(until simTime) {
	for len(w.events) > 0 && w.events[0].at <= until {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.run()
		w.oracle.check()
		w.rollouts.check()
		w.checkStalls()
		w.steps++
	}
	w.now = until
}

// countWakeup counts a timer wake-up of the agent.
func (w *simulation) countWakeup() {
	if w.now-w.wakeWindowStart > time.Second {
		w.wakeWindowStart, w.wakes = w.now, 0
	}
	if w.wakes++; w.wakes > maxWakesPerSecond {
		w.violate("INV-22", "the agent spins: %d timers within a second", w.wakes)
	}
}

// timestamp returns the current time on the agent's clocks.
func (w *simulation) timestamp() pod.Timestamp {
	return pod.Timestamp{Wall: w.wall(), Boot: w.now - w.booted, BootID: fmt.Sprintf("boot-%d", w.boots)}
}

func (w *simulation) wall() time.Time { return epoch.Add(w.now + w.clockOffset) }

// clockStepped reports whether the wall clock stepped in an interval.
func (w *simulation) clockStepped(from, to simTime) bool {
	return slices.ContainsFunc(w.clockSteps, func(at simTime) bool { return from <= at && at <= to })
}

// monotonic returns the monotonic time, which observations use.
func (w *simulation) monotonic() time.Time { return epoch.Add(w.now) }

func (w *simulation) logf(format string, args ...any) {
	line := fmt.Sprintf("%12.3fs ", w.now.Seconds()) + fmt.Sprintf(format, args...)
	w.lines, w.hash = append(w.lines, line), crc32.Update(w.hash, crc32.IEEETable, []byte(line))
	if keep := *logLines; len(w.lines) > 4*keep {
		w.lines = append(w.lines[:0], w.lines[len(w.lines)-keep:]...)
	}
}

func (w *simulation) logTail() string {
	lines := w.lines
	if keep := *logLines; len(lines) > keep {
		lines = lines[len(lines)-keep:]
	}
	return strings.Join(lines, "\n")
}

func (w *simulation) violate(invariant, format string, args ...any) {
	panic(violation{invariant + ": " + fmt.Sprintf(format, args...)})
}

// chance is true with probability p.
func (w *simulation) chance(p float64) bool { return w.rng.Float64() < p }

// between returns a random duration in whole microseconds.
func (w *simulation) between(low, high time.Duration) time.Duration {
	if high <= low {
		return low
	}
	return (low + time.Duration(w.rng.Int64N(int64(high-low)))).Truncate(time.Microsecond)
}

func pick[T any](w *simulation, list []T) T { return list[w.rng.IntN(len(list))] }

type event struct {
	at  simTime
	seq uint64
	run func()
}

type eventHeap []event

func (h eventHeap) Len() int      { return len(h) }
func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h eventHeap) Less(i, j int) bool {
	return h[i].at < h[j].at || (h[i].at == h[j].at && h[i].seq < h[j].seq)
}
func (h *eventHeap) Push(x any) { *h = append(*h, x.(event)) }
func (h *eventHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = event{}
	*h = old[:len(old)-1]
	return e
}
