package e2e

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// changing are the calls that change something in the runtime; a kill anywhere
// else loses nothing that could be asked again.
var changing = []string{
	"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer", "StopPodSandbox", "RemoveContainer", "RemovePodSandbox",
	"UpdatePodSandboxResources", "UpdateContainerResources",
}

// killer kills the agent at one moment: the n-th changing call, at one stage.
type killer struct {
	n     *node
	stage testenv.Stage
	at    int

	mu    sync.Mutex // guards the fields below
	seen  int
	where string // what it hit
}

var errKilled = errors.New("the agent is dead")

func (k *killer) hook(method string, stage testenv.Stage) error {
	if stage != k.stage || !slices.Contains(changing, method) {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen++
	if k.where != "" || k.seen != k.at {
		return nil
	}
	k.where = fmt.Sprintf("%s %s", stage, method)
	k.n.kill()
	return errKilled
}

func (k *killer) hit() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.where
}

// TestRealKillAtEveryStep kills the agent with SIGKILL at each changing call of
// the start and the stop of pods, once before the runtime gets the call and once
// when its answer is on the way. Whatever the moment, the end is that of an
// uninterrupted run, and nothing ran twice.
func TestRealKillAtEveryStep(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		for _, stage := range []testenv.Stage{testenv.Before, testenv.After} {
			// The bound ends the loop when -run selects a single step.
			for at, last := 1, false; at <= 100 && !last && !t.Failed(); at++ {
				t.Run(fmt.Sprintf("%s-%d", stage, at), func(t *testing.T) {
					where := killOnce(t, c, bin, stage, at)
					if last = where == ""; last {
						require.Greater(t, at, 15, "a start and a stop take many calls")
						return
					}
					t.Logf("killed %s", where)
				})
			}
		}
	})
}

func killOnce(t *testing.T, c *testenv.Containerd, bin string, stage testenv.Stage, at int) string {
	t.Helper()
	n, proxy := newProxiedNode(t, bin, c)
	k := &killer{n: n, stage: stage, at: at}
	proxy.Hook(k.hook)
	n.start()
	walk(t, n, c)
	return k.hit()
}

// walk brings two pods up and takes them down again, and brings the agent back
// whenever it is found dead. The end must be that of an uninterrupted run.
func walk(t *testing.T, n *node, c *testenv.Containerd) {
	t.Helper()
	settled := func(what string, holds func() bool) {
		n.eventually(what, func() bool {
			if !n.running() {
				n.start()
			}
			return holds()
		})
	}
	n.apply("worker", worker)
	n.apply("job", job)
	settled("both pods are where they belong", func() bool {
		j := n.pods()["job"]
		return n.isReady("worker") && j.Status.Phase == corev1.PodSucceeded
	})
	var w corev1.Pod // the agent may be dead again in a moment
	settled("all have run", func() bool {
		w = n.pods()["worker"]
		return len(n.ran("worker")) == 3 && isReady(&w)
	})
	require.Equal(t, []string{"prepare", "main"}, n.ran("job"))
	require.Equal(t, []string{"prepare", "helper", "main"}, n.ran("worker"))
	for _, name := range []string{"prepare", "helper", "main"} {
		require.Zero(t, restarts(&w, name), "nothing was restarted: %s", name)
	}

	n.remove("worker")
	n.remove("job")
	settled("nothing is left", func() bool {
		pods := n.pods()
		return pods != nil && len(pods) == 0
	})
	ran, want := n.ran("worker"), []string{"prepare", "helper", "main"}
	for _, name := range []string{"main", "helper"} {
		if slices.Contains(ran, name+"-ended") || !mayLoseSignal(c.Log(), containerID(&w, name)) {
			want = append(want, name+"-ended")
		}
	}
	require.Equal(t, want, ran, "INV-9: each ended once, in order")
	require.Equal(t, []string{"prepare", "main"}, n.ran("job"), "INV-7")
	// What the runtime was making for an agent that died can appear after the next one has looked: it goes as an orphan.
	n.eventually("only the header is left", func() bool { return !strings.Contains(strings.TrimSpace(ctr(t, c, "containers", "ls")), "\n") })
}

// mayLoseSignal reports whether containerd may not have sent the stop signal of a
// container: it notes that it sends one before it does, so that a call that is cancelled
// between the two, which takes a death of the agent within milliseconds, can send none,
// and neither does any later call. Such a container is killed when its grace is over.
func mayLoseSignal(log, id string) bool {
	return strings.Contains(log, `failed to stop container \"`+id+`\": context canceled`) &&
		regexp.MustCompile(`Skipping the sending of signal \S+ to container \\"`+id).MatchString(log)
}

// killRuns is how many random runs there are; make kill asks for more.
var killRuns = flag.Int("kill.n", 3, "runs of the test that kills the agent at any time")

// TestRealKillAtAnyTime kills the agent at random moments, several times in the
// life of the pods, with calls in flight for both.
func TestRealKillAtAnyTime(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		for run := range *killRuns {
			t.Run(strconv.Itoa(run), func(t *testing.T) {
				random := rand.New(rand.NewPCG(uint64(run), 0)) //nolint:gosec // a seed that can be replayed
				n := newNode(t, bin, c.Endpoint())
				n.start()
				ended := make(chan struct{})
				var killing sync.WaitGroup
				killing.Go(func() {
					for range 8 {
						select {
						case <-ended:
							return
						case <-time.After(time.Duration(random.IntN(500)) * time.Millisecond):
							n.kill()
						}
					}
				})
				walk(t, n, c)
				close(ended)
				killing.Wait()
			})
		}
	})
}

// TestRealHotUpgradeKilled kills the agent with SIGKILL at each changing call of a hot
// upgrade, before the runtime gets it and when its answer is on the way. A client in a
// closed loop notices none of it, and each slot is started as often as without.
func TestRealHotUpgradeKilled(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importTwoSlot(t, c, "empty", "a", "b")
		n, proxy := newProxiedNode(t, bin, c)
		n.start()
		n.apply("front", frontOf("a"))
		n.apply("web", strings.ReplaceAll(servedPod("web"), "OUT", n.out))
		before := n.awaitReady("web")
		n.awaitSet("front", 1)

		client, stop := talk(t, before.Status.PodIP)
		upgrades := 0
		for _, stage := range []testenv.Stage{testenv.Before, testenv.After} {
			for at := 1; ; at++ {
				upgrades++
				k := &killer{n: n, stage: stage, at: at}
				proxy.Hook(k.hook)
				n.upgradeFront(upgrades)
				// To stop, to create and to start two slots takes six calls. That the last of
				// them did its work can be seen before it is answered.
				if at <= 6 {
					n.eventually("the agent is killed", func() bool { return k.hit() != "" })
				}
				if k.hit() == "" {
					break
				}
				t.Logf("killed %s %d", k.hit(), at)
			}
		}
		proxy.Hook(func(string, testenv.Stage) error { return nil }) // the last one would kill the agent later
		stop()
		require.NoError(t, client.Met().Failure)
		after := n.awaitReady("web")
		require.Equal(t, containerID(&before, "app"), containerID(&after, "app"))
		require.Equal(t, readySince(&before), readySince(&after), "it was ready all the time")
		for _, slot := range []string{"front-1", "front-2"} {
			require.EqualValues(t, upgrades, restarts(&after, slot), "%s was started once for each upgrade", slot)
		}
		n.remove("web")
		n.awaitGone("web")
	})
}

// upgradeFront brings the n-th version to the server, with an agent that may die.
func (n *node) upgradeFront(nth int) {
	n.t.Helper()
	n.apply("front", frontOf(string("ab"[nth%2])))
	n.eventually(fmt.Sprintf("upgrade %d", nth), func() bool {
		if !n.running() {
			n.start()
		}
		s := n.sidecarSet("front")
		return len(s.Pods) == 1 && s.Pods[0].State == "Updated" && s.Status.ObservedGeneration == int64(nth+1) && s.Status.UpdatedReadyPods == 1
	})
}
