package sidecarset_test

import (
	"bufio"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

var (
	chaosCount = flag.Int("chaos.n", 120, "number of random runs of TestChaos")
	chaosLines = flag.Int("chaos.lines", 60, "how many event log lines a failure prints")
	chaosSeed  = flag.Uint64("chaos.seed", 0, "seed of the first run; 0 selects the default seeds")
)

// TestChaos applies edits, deletions, bad images, crashes, reboots, agent restarts and stale reports in random order.
// The hot-upgrade slot invariants and maxUnavailable must hold after every event, and the rollout must converge after the last
// fault. The first line of a failure shows how to reproduce it.
func TestChaos(t *testing.T) {
	var seeds []uint64
	first := *chaosSeed
	if first == 0 {
		seeds, first = chaosSeeds(t), 1
	}
	for i := range *chaosCount {
		seeds = append(seeds, first+uint64(i))
	}
	failed := 0
	for _, seed := range seeds {
		text, lines := runChaos(seed)
		if text == "" {
			continue
		}
		t.Errorf("seed %d fails: go test ./internal/podmanager/sidecarset -run '^TestChaos$' -chaos.n=1 -chaos.seed=%d\n%s\n%s",
			seed, seed, strings.Join(lines[max(0, len(lines)-*chaosLines):], "\n"), text)
		if failed++; failed == 3 {
			return // further runs would probably repeat the failure
		}
	}
}

// chaosSeeds returns the seeds that have found bugs.
func chaosSeeds(t *testing.T) []uint64 {
	t.Helper()
	f, err := os.Open("testdata/chaos-seeds.txt")
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	var seeds []uint64
	for lines := bufio.NewScanner(f); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		seed, err := strconv.ParseUint(words[0], 10, 64)
		require.NoError(t, err)
		seeds = append(seeds, seed)
	}
	return seeds
}

// runFailure is the panic value that aborts a failed run.
type runFailure struct{ text string }

// failureRecorder collects assertion failures in place of a testing.T.
type failureRecorder struct{ text string }

func (r *failureRecorder) Helper()                           {}
func (r *failureRecorder) Errorf(format string, args ...any) { r.text += fmt.Sprintf(format, args...) }
func (r *failureRecorder) FailNow()                          { panic(runFailure{r.text}) }

func runChaos(seed uint64) (failure string, lines []string) {
	h := &chaosNode{rng: rand.New(rand.NewPCG(seed, 1)), probed: seed%3 == 0} //nolint:gosec // a run has to be repeatable
	defer func() {
		lines = h.lines
		switch r := recover().(type) {
		case nil:
		case runFailure:
			failure = r.text
		default:
			failure = fmt.Sprintf("panic: %v\n%s", r, debug.Stack())
		}
	}()
	h.setUp()
	for range 30 + h.rng.IntN(120) {
		h.randomEvent()
		h.checkInvariants()
	}
	h.converge()
	return "", nil
}

// chaosNode is a fakeNode that is driven by random events.
type chaosNode struct {
	*fakeNode

	rng     *rand.Rand
	lines   []string // the event log
	created int      // number of pods created

	desired       desiredSet
	probed        bool // hot-upgrade sidecars have a probe, which image version 3 passes only while its peer runs
	deleted       bool
	faultsStopped bool // fault injection has stopped
	// reports holds the last report of each pod since the agent started.
	reports map[string]*report
	// unavailable holds the pods that the latest revision made unavailable, and lastVersion the highest slot version of
	// each pod.
	unavailable map[string]bool
	lastVersion map[string]int64
	// handedOver holds the containers that have handed over their traffic.
	handedOver map[string]bool
}

// report is the observed state of a pod. upToDate means that it reflects the pod's latest change.
type report struct {
	podState sidecarset.PodState
	upToDate bool
}

// desiredSet is the model from which the SidecarSet is generated.
type desiredSet struct {
	containers  []desiredContainer
	strategy    string
	annotations map[string]string
}

type desiredContainer struct {
	name, image, args string
	hot, probed       bool
}

func (s desiredSet) spec() string {
	var b strings.Builder
	b.WriteString("selector: {matchLabels: {app: web}}\ncontainers:\n")
	for _, c := range s.containers {
		fmt.Fprintf(&b, "- {name: %s, image: %q, args: [%q]", c.name, c.image, c.args)
		if c.hot {
			b.WriteString(", upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}")
		}
		if c.probed {
			b.WriteString(", readinessProbe: {exec: {command: [check]}}")
		}
		b.WriteString("}\n")
	}
	return b.String() + "updateStrategy: {" + s.strategy + "}\n"
}

func (s desiredSet) clone() desiredSet {
	s.containers, s.annotations = slices.Clone(s.containers), maps.Clone(s.annotations)
	return s
}

func (h *chaosNode) logf(format string, args ...any) {
	h.lines = append(h.lines, fmt.Sprintf("%6.0fs ", h.now.Wall.Sub(startTime).Seconds())+fmt.Sprintf(format, args...))
}

func (h *chaosNode) chance(p float64) bool { return h.rng.Float64() < p }

func oneOf[T any](h *chaosNode, list ...T) T { return list[h.rng.IntN(len(list))] }

// randomPod returns the name of a pod, if there is one.
func (h *chaosNode) randomPod() (string, bool) {
	if len(h.pods) == 0 {
		return "", false
	}
	return oneOf(h, slices.Sorted(maps.Keys(h.pods))...), true
}

// setUp generates the initial set and pods.
func (h *chaosNode) setUp() {
	h.reports, h.unavailable, h.lastVersion, h.handedOver = map[string]*report{}, map[string]bool{}, map[string]int64{}, map[string]bool{}
	hot := func(name string) desiredContainer {
		return desiredContainer{name: name, image: name + ":1", hot: true, probed: h.probed}
	}
	cold := func(name string) desiredContainer { return desiredContainer{name: name, image: name + ":1"} }
	h.desired = oneOf(h,
		desiredSet{containers: []desiredContainer{hot("mesh")}},
		desiredSet{containers: []desiredContainer{hot("mesh"), hot("log")}},
		desiredSet{containers: []desiredContainer{hot("mesh"), cold("log")}},
		desiredSet{containers: []desiredContainer{cold("mesh"), cold("log")}},
	)
	h.desired.annotations = map[string]string{}
	h.fakeNode = newFakeNode(&failureRecorder{}, 0, h.desired.spec())
	h.notListening = map[string]bool{"mesh:3": true, "log:3": true}
	h.editExtensions()
	h.neverReady["mesh:bad"], h.neverReady["log:bad"], h.unpullable["mesh:gone"], h.unpullable["log:gone"] = true, true, true, true
	for range 1 + h.rng.IntN(4) {
		h.addPod()
	}
	for name := range h.pods {
		h.runPod(name)
	}
}

func (h *chaosNode) randomEvent() {
	type weightedEvent struct {
		weight int
		do     func()
	}
	events := []weightedEvent{
		{10, h.syncRandomContainer},
		{8, h.reportRandomPod},
		{8, h.reconcile},
		{25, h.advance},
		{6, h.editImages},
		{2, h.editStrategy},
		{1, h.editArgs},
		{1, h.removeContainer},
		{1, h.editExtensions},
		{1, h.delete},
		{1, h.addPod},
		{1, h.deletePod},
		{3, h.crashRandomContainer},
		{5, h.restartRandomContainer},
		{1, h.boot},
		{2, h.restartAgent},
		{5, h.tick},
		{1, h.stop},
		{2, h.resume},
		{1, h.relabel},
		{3, h.toggleImage},
	}
	total := 0
	for _, b := range events {
		total += b.weight
	}
	n := h.rng.IntN(total)
	for _, b := range events {
		if n -= b.weight; n < 0 {
			b.do()
			return
		}
	}
}

// addPod admits a pod and injects the set, if it exists.
func (h *chaosNode) addPod() {
	if len(h.pods) >= 6 {
		return
	}
	h.created++
	name := fmt.Sprintf("p%d", h.created)
	h.logf("pod %s is created", name)
	p := h.admit(name)
	if !h.deleted && h.chance(0.8) { // otherwise the pod predates the set
		version, err := h.history.RevisionForNewPod(p.declared)
		require.NoError(h.t, err)
		p.sidecars = sidecarset.NewInjections([]sidecarset.Version{version}, h.now)
		h.injectSidecars(p)
	}
	if h.chance(0.2) {
		p.declared.Labels["drained"] = "yes"
	}
	h.lastVersion[name] = 1
}

func (h *chaosNode) deletePod() {
	if name, ok := h.randomPod(); ok && len(h.pods) > 1 {
		h.logf("pod %s is deleted", name)
		if h.chance(0.3) {
			h.pods[name].terminated = true
			return
		}
		delete(h.pods, name)
		delete(h.reports, name)
		delete(h.unavailable, name)
	}
}

// syncRandomContainer brings one container in line with its spec.
func (h *chaosNode) syncRandomContainer() {
	name, ok := h.randomPod()
	if !ok || h.pods[name].suspended {
		return
	}
	p := h.pods[name]
	c := &p.effective.Spec.Containers[h.rng.IntN(len(p.effective.Spec.Containers))]
	h.syncContainer(name, c.Name)
}

// advance syncs one pod, reports it and runs Decide.
func (h *chaosNode) advance() {
	if name, ok := h.randomPod(); ok {
		h.syncContainers(name)
		h.reportPod(name)
		h.step()
	}
}

func (h *chaosNode) syncContainer(name, container string) {
	p := h.pods[name]
	before := p.running[container]
	h.run(name, container)
	if after := p.running[container]; after != before {
		delete(h.handedOver, name+"/"+container)
		h.logf("%s/%s runs %s, %s/%s", name, container, after.image, after.version, after.peerVersion)
	}
}

func (h *chaosNode) crashRandomContainer() {
	if name, ok := h.randomPod(); ok && len(h.pods[name].running) > 0 {
		container := oneOf(h, slices.Sorted(maps.Keys(h.pods[name].running))...)
		h.logf("%s/%s crashes", name, container)
		h.crash(name, container)
	}
}

func (h *chaosNode) restartRandomContainer() {
	if name, ok := h.randomPod(); ok {
		for container := range h.pods[name].running {
			h.restartExited(name, container)
		}
	}
}

// restartExited restarts an exited container, which reads its slot versions again.
func (h *chaosNode) restartExited(name, container string) {
	p := h.pods[name]
	c, _ := pod.Find(&p.effective.Spec, container)
	if r := p.running[container]; r.crashed && c != nil && !h.unpullable[c.Image] && !p.suspended {
		h.restart(name, container)
		delete(h.handedOver, name+"/"+container)
		h.logf("%s/%s starts again, %s/%s", name, container, p.running[container].version, p.running[container].peerVersion)
	}
}

func (h *chaosNode) boot() {
	h.logf("the node reboots")
	for _, p := range h.pods {
		p.running, p.started = map[string]process{}, h.now
	}
	h.handedOver = map[string]bool{}
	h.restartAgent()
}

func (h *chaosNode) tick() {
	d := oneOf(h, time.Second, 10*time.Second, time.Minute, 15*time.Minute)
	h.wait(d)
	h.logf("the clock advances by %s", d)
}

// stop suspends one pod, and resume resumes all of them.
func (h *chaosNode) stop() {
	if name, ok := h.randomPod(); ok {
		h.logf("pod %s is stopped", name)
		h.pods[name].suspended, h.pods[name].running = true, map[string]process{}
		delete(h.unavailable, name)
		h.reports[name] = nil
	}
}

func (h *chaosNode) resume() {
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		if p := h.pods[name]; p.suspended {
			h.logf("pod %s is resumed", name)
			p.suspended, p.started, h.reports[name] = false, h.now, nil
		}
	}
}

func (h *chaosNode) relabel() {
	if name, ok := h.randomPod(); ok {
		labels := h.pods[name].declared.Labels
		key, value := oneOf(h, "drained", "drained", "app"), oneOf(h, "yes", "web", "web")
		h.logf("label of %s: %s=%s", name, key, value)
		labels[key] = value
		h.injectSidecars(h.pods[name])
		h.reports[name] = nil
	}
}

// toggleImage breaks or repairs an image.
func (h *chaosNode) toggleImage() {
	image := oneOf(h, "mesh:1", "mesh:2", "mesh:3", "log:1", "log:2", "log:3", "empty", "empty")
	switch {
	case h.neverReady[image] || h.unpullable[image]:
		h.logf("image %s works again", image)
		delete(h.neverReady, image)
		delete(h.unpullable, image)
	case h.chance(0.5) && image != "empty":
		h.logf("image %s never becomes ready", image)
		h.neverReady[image] = true
	default:
		h.logf("image %s cannot be pulled", image)
		h.unpullable[image] = true
	}
}
