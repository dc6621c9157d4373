package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// crashInjector simulates an agent crash at one step: it freezes the state file and blocks all further runtime calls.
type crashInjector struct {
	s         *testAgent
	crashStep string // the step to crash at; empty for no crash

	mu    sync.Mutex // guards the fields below
	armed bool
	steps []string // in order of occurrence
	seen  map[string]int
	hit   bool
	dead  bool
	state []byte // the state file as of the last commit
}

// step records a step, and reports whether the agent crashes at it.
func (r *crashInjector) step(what string) bool {
	if !r.armed || r.dead {
		return false
	}
	r.seen[what]++
	name := fmt.Sprintf("%s #%d", what, r.seen[what])
	r.steps = append(r.steps, name)
	if name == r.crashStep {
		r.dead, r.hit = true, true
	}
	return r.dead
}

// committed is called after each store transaction.
func (r *crashInjector) committed() {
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

func (r *crashInjector) watch() {
	mutatingRPCs := []string{"CreateContainer", "StartContainer", "StopContainer", "RemoveContainer", "PullImage", "RunPodSandbox", "StopPodSandbox"}
	crashesAt := func(stage string) func(fakecri.Call) bool {
		return func(c fakecri.Call) bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.dead {
				return stage == "before"
			}
			return slices.Contains(mutatingRPCs, c.RPC) && r.step(fmt.Sprintf("%s %s %s/%s%s", stage, c.RPC, c.Pod, c.Container, c.Image))
		}
	}
	r.s.cri.Inject(fakecri.Fault{Times: -1, Match: crashesAt("before")})
	r.s.cri.Inject(fakecri.Fault{Times: -1, Mode: fakecri.FailAfter, Match: crashesAt("after")})
}

// restartIfCrashed restarts a crashed agent from the frozen state file.
func (r *crashInjector) restartIfCrashed() (restarted bool) {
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

// upgradeWithCrash runs a cold and a hot upgrade of two pods, and crashes the agent at a step. It returns the final state,
// and the injector with the steps before the crash.
func upgradeWithCrash(t *testing.T, crashStep string) (finalState string, r *crashInjector) {
	t.Helper()
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		r = &crashInjector{s: s, crashStep: crashStep, seen: map[string]int{}}
		r.watch()
		pods := []*corev1.Pod{selectedPod("a"), selectedPod("b")}
		sets := func(version string) []*kruise.SidecarSet {
			return []*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:"+version)), s.newSidecarSet("mesh", hotUpgradeSpec("mesh:"+version))}
		}
		s.sendWithSidecarSets(sets("1"), pods...)
		s.advance(2 * time.Minute)
		s.a.store.Observe(func(time.Duration, error) { r.committed() })
		r.mu.Lock()
		r.armed = true
		r.mu.Unlock()
		s.sendWithSidecarSets(sets("2"), pods...)
		for range 40 {
			if r.restartIfCrashed() {
				s.sendWithSidecarSets(sets("2"), pods...)
			}
			s.advance(10 * time.Second)
		}
		finalState = s.finalUpgradeState()
	})
	return finalState, r
}

// The agent crashes before and after each mutating call, and after each write, of a cold and a hot upgrade of two pods.
// The final state and the container starts must equal those of an uninterrupted upgrade.
func TestUpgradeKilledAtEveryStep(t *testing.T) {
	needs.Long(t)
	want, undisturbed := upgradeWithCrash(t, "")
	require.Contains(t, want, "mesh-1=empty:1 mesh-2=mesh:2")
	require.Contains(t, want, "mesh-2: started 2 times, at most 1 at once")
	require.Contains(t, want, "main: started 1 times")
	kinds := map[string]int{}
	for i, crashStep := range undisturbed.steps {
		if testing.Short() && i%5 != 0 {
			continue
		}
		finalState, r := upgradeWithCrash(t, crashStep)
		require.Equal(t, want, finalState, "killed at: %s", crashStep)
		// Concurrent writes share a transaction, so this run may have fewer write steps.
		require.True(t, r.hit || strings.HasPrefix(crashStep, "a write"), crashStep)
		kinds[strings.Join(strings.Fields(crashStep)[:2], " ")]++
	}
	t.Logf("killed at %d steps: %v", len(undisturbed.steps), kinds)
	for _, rpc := range []string{"StopContainer", "CreateContainer", "StartContainer"} {
		require.True(t, testing.Short() || kinds["before "+rpc] >= 6 && kinds["after "+rpc] >= 6, "expected three calls per pod: %v", kinds)
	}
}
