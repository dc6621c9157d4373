package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// reaper kills the agent at one moment: the disk stays as it was then, and no call of the
// agent reaches the runtime any more.
type reaper struct {
	s  *stage
	at string // the step to die at; empty for never

	mu    sync.Mutex // guards the fields below
	armed bool
	steps []string // in the order in which they came
	seen  map[string]int
	hit   bool
	dead  bool
	state []byte // the state file as of the last commit
}

// step counts one moment, and reports whether it is the one.
func (r *reaper) step(what string) bool {
	if !r.armed || r.dead {
		return false
	}
	r.seen[what]++
	name := fmt.Sprintf("%s #%d", what, r.seen[what])
	r.steps = append(r.steps, name)
	if name == r.at {
		r.dead, r.hit = true, true
	}
	return r.dead
}

// committed is told of each transaction.
func (r *reaper) committed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dead {
		return
	}
	raw, err := os.ReadFile(filepath.Join(r.s.cfg.RootDirectory, stateFile))
	if err != nil {
		panic(err)
	}
	r.state = raw
	r.step("a write")
}

func (r *reaper) watch() {
	changing := []string{"CreateContainer", "StartContainer", "StopContainer", "RemoveContainer", "PullImage", "RunPodSandbox", "StopPodSandbox"}
	strikes := func(stage string) func(fakecri.Call) bool {
		return func(c fakecri.Call) bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.dead {
				return stage == "before"
			}
			return slices.Contains(changing, c.RPC) && r.step(fmt.Sprintf("%s %s %s/%s%s", stage, c.RPC, c.Pod, c.Container, c.Image))
		}
	}
	r.s.cri.Inject(fakecri.Fault{Times: -1, Match: strikes("before")})
	r.s.cri.Inject(fakecri.Fault{Times: -1, Mode: fakecri.FailAfter, Match: strikes("after")})
}

// bury brings the next agent up if this one is dead, on the disk as it was left.
func (r *reaper) bury() (buried bool) {
	r.mu.Lock()
	dead := r.dead
	r.mu.Unlock()
	if !dead {
		return false
	}
	r.s.stop()
	require.NoError(r.s, os.WriteFile(filepath.Join(r.s.cfg.RootDirectory, stateFile), r.state, 0o600))
	r.mu.Lock()
	r.dead, r.armed = false, false
	r.mu.Unlock()
	r.s.start()
	return true
}

// upgradeKilled upgrades two pods, cold and hot, with an agent that dies at a step, and
// returns what is there in the end, and the steps until it died.
func upgradeKilled(t *testing.T, at string) (end string, r *reaper) {
	t.Helper()
	onStage(t, fakecri.Options{}, []string{"file"}, func(s *stage) {
		r = &reaper{s: s, at: at, seen: map[string]int{}}
		r.watch()
		pods := []*corev1.Pod{labelled("a"), labelled("b")}
		sets := func(version string) []*kruise.SidecarSet {
			return []*kruise.SidecarSet{s.setOf("logs", coldSet("log:"+version)), s.setOf("mesh", hotSet("mesh:"+version))}
		}
		s.deliver(sets("1"), pods...)
		s.after(2 * time.Minute)
		s.a.store.Observe(func(time.Duration, error) { r.committed() })
		r.mu.Lock()
		r.armed = true
		r.mu.Unlock()
		s.deliver(sets("2"), pods...)
		for range 40 {
			if r.bury() {
				s.deliver(sets("2"), pods...)
			}
			s.after(10 * time.Second)
		}
		end = s.upgradeEnd()
	})
	return end, r
}

var (
	slotNumber = regexp.MustCompile(`"version(alt)?\.sidecarset\.kruise\.io/[^"]*":"(\d{2,})"`)
	timestamps = regexp.MustCompile(`\d{4}-\d\d-\d\dT[^"\\]*Z`)
)

// upgradeEnd writes all that must be the same whatever happened on the way.
func (s *stage) upgradeEnd() string {
	s.Helper()
	var out strings.Builder
	for _, name := range []string{"a", "b"} {
		p := s.shown(name)
		fmt.Fprintf(&out, "%s: %s\n  Ready=%s\n", name, s.images(name), s.sidecarCondition(name, corev1.PodReady).Status)
		for _, c := range p.Status.ContainerStatuses {
			key := fakecri.ContainerKey{UID: string(p.UID), Name: c.Name}
			fmt.Fprintf(&out, "  %s: started %d times, at most %d at once, restarts %d, ready %t\n",
				c.Name, s.cri.TotalStarts(key), s.cri.MaxRunning(key), c.RestartCount, c.Ready)
		}
		raw, err := json.Marshal(p.Annotations)
		require.NoError(s, err)
		text := timestamps.ReplaceAllString(string(raw), "TIME")
		var numbers []string
		for _, m := range slotNumber.FindAllStringSubmatch(text, -1) {
			numbers = append(numbers, m[2])
		}
		slices.Sort(numbers)
		for i, n := range slices.Compact(numbers) {
			text = strings.ReplaceAll(text, `"`+n+`"`, fmt.Sprintf(`"N%d"`, i))
		}
		fmt.Fprintf(&out, "  %s\n", text)
	}
	for _, name := range []string{"logs", "mesh"} {
		set := s.set(name)
		fmt.Fprintf(&out, "%s: %s", name, counts(set.Status))
		for _, p := range set.Pods {
			fmt.Fprintf(&out, " %s=%s%v%s", p.Name, p.State, p.Slots, p.Error)
		}
		out.WriteString("\n")
	}
	return out.String()
}

// TestUpgradeKilledAtEveryStep: the agent dies before and after each call that
// changes something, and after each write of an upgrade of two pods, cold and hot. The
// end is that of an upgrade in which nothing happened, and nothing ran more often.
func TestUpgradeKilledAtEveryStep(t *testing.T) {
	want, undisturbed := upgradeKilled(t, "")
	require.Contains(t, want, "mesh-1=empty:1 mesh-2=mesh:2")
	require.Contains(t, want, "mesh-2: started 2 times, at most 1 at once")
	require.Contains(t, want, "main: started 1 times")
	kinds := map[string]int{}
	for i, at := range undisturbed.steps {
		if i%killEvery != 0 {
			continue // the others run without
		}
		end, r := upgradeKilled(t, at)
		require.Equal(t, want, end, "killed at: %s", at)
		// Writes that meet share a transaction, so that there may be fewer of them.
		require.True(t, r.hit || strings.HasPrefix(at, "a write"), at)
		kinds[strings.Join(strings.Fields(at)[:2], " ")]++
	}
	t.Logf("killed at %d steps: %v", len(undisturbed.steps), kinds)
	for _, rpc := range []string{"StopContainer", "CreateContainer", "StartContainer"} {
		require.True(t, killEvery > 1 || kinds["before "+rpc] >= 6 && kinds["after "+rpc] >= 6, "three in each pod: %v", kinds)
	}
}
