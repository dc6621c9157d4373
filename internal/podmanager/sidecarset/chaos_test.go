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
	chaosCount = flag.Int("chaos.n", 120, "number of histories of TestChaos")
	chaosLines = flag.Int("chaos.lines", 60, "how many lines of its history a failure prints")
	chaosSeed  = flag.Uint64("chaos.seed", 0, "seed of the first history; 0 means those that are always run")
)

// TestChaos: edits, deletions, failing images, crashes, reboots, restarts of the
// agent and stale views in any order. After every event the invariants of the slots and the
// budget of the rollout hold, and after the last fault everything comes to rest where it belongs.
// On a failure the first line says how to run the same history again.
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
		text, lines := playChaos(seed)
		if text == "" {
			continue
		}
		t.Errorf("seed %d fails: go test ./internal/podmanager/sidecarset -run '^TestChaos$' -chaos.n=1 -chaos.seed=%d\n%s\n%s",
			seed, seed, strings.Join(lines[max(0, len(lines)-*chaosLines):], "\n"), text)
		if failed++; failed == 3 {
			return // the next ones are likely to say the same
		}
	}
}

// chaosSeeds are those that found something once.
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

// wrong is what a history ends with that fails.
type wrong struct{ text string }

// referee fails a history.
type referee struct{ text string }

func (r *referee) Helper()                           {}
func (r *referee) Errorf(format string, args ...any) { r.text += fmt.Sprintf(format, args...) }
func (r *referee) FailNow()                          { panic(wrong{r.text}) }

func playChaos(seed uint64) (failure string, lines []string) {
	h := &havoc{rng: rand.New(rand.NewPCG(seed, 1)), probed: seed%3 == 0} //nolint:gosec // a history has to be repeatable
	defer func() {
		lines = h.lines
		switch r := recover().(type) {
		case nil:
		case wrong:
			failure = r.text
		default:
			failure = fmt.Sprintf("panic: %v\n%s", r, debug.Stack())
		}
	}()
	h.begin()
	for range 30 + h.rng.IntN(120) {
		h.strike()
		h.holds()
	}
	h.calm()
	return "", nil
}

// havoc is a ward to which things happen.
type havoc struct {
	*ward

	rng   *rand.Rand
	lines []string // what happened
	made  int      // pods so far

	wish    wish
	probed  bool // hot sidecars have a probe, which version 3 passes only beside another one
	deleted bool
	quiet   bool // nothing goes wrong any more
	// reports are what the agent last saw of each pod; there is none from before it was
	// started.
	reports map[string]*report
	// charged are the pods that the newest version made unavailable, and given the newest
	// number that a slot of a pod was given.
	charged map[string]bool
	given   map[string]int64
	// left are the containers that handed over what they served.
	left map[string]bool
}

// report is a pod as it was seen, and whether that was after its newest change.
type report struct {
	member sidecarset.Member
	caught bool
}

// wish is the set as somebody wants it.
type wish struct {
	containers []wanted
	strategy   string
	notes      map[string]string
}

type wanted struct {
	name, image, args string
	hot, probed       bool
}

func (s wish) spec() string {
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

func (s wish) clone() wish {
	s.containers, s.notes = slices.Clone(s.containers), maps.Clone(s.notes)
	return s
}

func (h *havoc) logf(format string, args ...any) {
	h.lines = append(h.lines, fmt.Sprintf("%6.0fs ", h.now.Wall.Sub(began).Seconds())+fmt.Sprintf(format, args...))
}

func (h *havoc) chance(p float64) bool { return h.rng.Float64() < p }

func among[T any](h *havoc, list ...T) T { return list[h.rng.IntN(len(list))] }

// somebody returns the name of a pod, if there is one.
func (h *havoc) somebody() (string, bool) {
	if len(h.pods) == 0 {
		return "", false
	}
	return among(h, slices.Sorted(maps.Keys(h.pods))...), true
}

// begin draws what the set has, and how many pods there are.
func (h *havoc) begin() {
	h.reports, h.charged, h.given, h.left = map[string]*report{}, map[string]bool{}, map[string]int64{}, map[string]bool{}
	hot := func(name string) wanted { return wanted{name: name, image: name + ":1", hot: true, probed: h.probed} }
	cold := func(name string) wanted { return wanted{name: name, image: name + ":1"} }
	h.wish = among(h,
		wish{containers: []wanted{hot("mesh")}},
		wish{containers: []wanted{hot("mesh"), hot("log")}},
		wish{containers: []wanted{hot("mesh"), cold("log")}},
		wish{containers: []wanted{cold("mesh"), cold("log")}},
	)
	h.wish.notes = map[string]string{}
	h.ward = newWard(&referee{}, 0, h.wish.spec())
	h.deaf = map[string]bool{"mesh:3": true, "log:3": true}
	h.extend()
	h.bad["mesh:bad"], h.bad["log:bad"], h.gone["mesh:gone"], h.gone["log:gone"] = true, true, true, true
	for range 1 + h.rng.IntN(4) {
		h.arrive()
	}
	for name := range h.pods {
		h.runPod(name)
	}
}

// strike lets one thing happen.
func (h *havoc) strike() {
	type blow struct {
		weight int
		do     func()
	}
	blows := []blow{
		{10, h.proceed},
		{8, h.look},
		{8, h.pass},
		{25, h.advance},
		{6, h.editImages},
		{2, h.editStrategy},
		{1, h.editArgs},
		{1, h.takeAway},
		{1, h.extend},
		{1, h.delete},
		{1, h.arrive},
		{1, h.depart},
		{3, h.fall},
		{5, h.rise},
		{1, h.boot},
		{2, h.restartAgent},
		{5, h.tick},
		{1, h.stop},
		{2, h.resume},
		{1, h.relabel},
		{3, h.turnImage},
	}
	total := 0
	for _, b := range blows {
		total += b.weight
	}
	n := h.rng.IntN(total)
	for _, b := range blows {
		if n -= b.weight; n < 0 {
			b.do()
			return
		}
	}
}

// arrive admits a pod: with what the set gives to new ones, if there is one.
func (h *havoc) arrive() {
	if len(h.pods) >= 6 {
		return
	}
	h.made++
	name := fmt.Sprintf("p%d", h.made)
	h.logf("pod %s comes", name)
	p := h.admit(name)
	if !h.deleted && h.chance(0.8) { // or else it ran before the set came
		version, err := h.history.Choose(p.user)
		require.NoError(h.t, err)
		p.has = sidecarset.Begin([]sidecarset.Version{version}, h.now)
		h.compose(p)
	}
	if h.chance(0.2) {
		p.user.Labels["drained"] = "yes"
	}
	h.given[name] = 1
}

func (h *havoc) depart() {
	if name, ok := h.somebody(); ok && len(h.pods) > 1 {
		h.logf("pod %s goes", name)
		if h.chance(0.3) {
			h.pods[name].ended = true
			return
		}
		delete(h.pods, name)
		delete(h.reports, name)
		delete(h.charged, name)
	}
}

// proceed brings one container to what its pod says.
func (h *havoc) proceed() {
	name, ok := h.somebody()
	if !ok || h.pods[name].idle {
		return
	}
	p := h.pods[name]
	c := &p.effective.Spec.Containers[h.rng.IntN(len(p.effective.Spec.Containers))]
	h.bring(name, c.Name)
}

// advance lets one pod do what it can, and decides by what is seen of it then.
func (h *havoc) advance() {
	if name, ok := h.somebody(); ok {
		h.bringAll(name)
		h.see(name)
		h.step()
	}
}

func (h *havoc) bring(name, container string) {
	p := h.pods[name]
	before := p.running[container]
	h.run(name, container)
	if after := p.running[container]; after != before {
		delete(h.left, name+"/"+container)
		h.logf("%s/%s runs %s, %s/%s", name, container, after.image, after.version, after.alt)
	}
}

// fall ends a container, and rise starts one again that has ended.
func (h *havoc) fall() {
	if name, ok := h.somebody(); ok && len(h.pods[name].running) > 0 {
		container := among(h, slices.Sorted(maps.Keys(h.pods[name].running))...)
		h.logf("%s/%s crashes", name, container)
		h.crash(name, container)
	}
}

func (h *havoc) rise() {
	if name, ok := h.somebody(); ok {
		for container := range h.pods[name].running {
			h.again(name, container)
		}
	}
}

// again starts a container that has ended: it reads anew what it is told.
func (h *havoc) again(name, container string) {
	p := h.pods[name]
	c, _ := pod.Find(&p.effective.Spec, container)
	if r := p.running[container]; r.crashed && c != nil && !h.gone[c.Image] && !p.idle {
		h.restart(name, container)
		delete(h.left, name+"/"+container)
		h.logf("%s/%s starts again, %s/%s", name, container, p.running[container].version, p.running[container].alt)
	}
}

func (h *havoc) boot() {
	h.logf("the machine boots")
	for _, p := range h.pods {
		p.running, p.begun = map[string]process{}, h.now
	}
	h.left = map[string]bool{}
	h.restartAgent()
}

func (h *havoc) tick() {
	d := among(h, time.Second, 10*time.Second, time.Minute, 15*time.Minute)
	h.wait(d)
	h.logf("%s pass", d)
}

// stop stops a pod, and resume starts all again that are stopped.
func (h *havoc) stop() {
	if name, ok := h.somebody(); ok {
		h.logf("pod %s is stopped", name)
		h.pods[name].idle, h.pods[name].running = true, map[string]process{}
		delete(h.charged, name)
		h.reports[name] = nil
	}
}

func (h *havoc) resume() {
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		if p := h.pods[name]; p.idle {
			h.logf("pod %s is resumed", name)
			p.idle, p.begun, h.reports[name] = false, h.now, nil
		}
	}
}

func (h *havoc) relabel() {
	if name, ok := h.somebody(); ok {
		labels := h.pods[name].user.Labels
		key, value := among(h, "drained", "drained", "app"), among(h, "yes", "web", "web")
		h.logf("label of %s: %s=%s", name, key, value)
		labels[key] = value
		h.compose(h.pods[name])
		h.reports[name] = nil
	}
}

// turnImage makes an image fail, or mends it.
func (h *havoc) turnImage() {
	image := among(h, "mesh:1", "mesh:2", "mesh:3", "log:1", "log:2", "log:3", "empty", "empty")
	switch {
	case h.bad[image] || h.gone[image]:
		h.logf("image %s works again", image)
		delete(h.bad, image)
		delete(h.gone, image)
	case h.chance(0.5) && image != "empty":
		h.logf("image %s never becomes ready", image)
		h.bad[image] = true
	default:
		h.logf("image %s cannot be pulled", image)
		h.gone[image] = true
	}
}
