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

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// mutatingCalls lists the CRI calls with side effects. The others are safe to repeat after a kill.
var mutatingCalls = []string{
	"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer", "StopPodSandbox", "RemoveContainer", "RemovePodSandbox",
	"UpdatePodSandboxResources", "UpdateContainerResources",
}

// killer kills the agent before or after the n-th mutating call.
type killer struct {
	n     *node
	stage testenv.Stage
	at    int

	mu    sync.Mutex // guards the fields below
	seen  int
	where string // the stage and method of the kill
}

var errKilled = errors.New("the agent is dead")

func (k *killer) hook(method string, stage testenv.Stage) error {
	if stage != k.stage || !slices.Contains(mutatingCalls, method) {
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

func (k *killer) killPoint() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.where
}

// TestRealKillAtEveryStep sends SIGKILL to the agent at each mutating call of pod startup and termination, once before
// the runtime receives the call and once before the response arrives. The result must equal that of an uninterrupted
// run.
func TestRealKillAtEveryStep(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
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
	runPodLifecycle(t, n, c)
	return k.killPoint()
}

// runPodLifecycle starts and deletes two pods, restarting the agent whenever it is dead, and checks that every container ran once.
func runPodLifecycle(t *testing.T, n *node, c *testenv.Containerd) {
	t.Helper()
	awaitRestartingAgent := func(what string, holds func() bool) {
		n.eventually(what, func() bool {
			if !n.running() {
				n.start()
			}
			return holds()
		})
	}
	n.apply("worker", workerPod)
	n.apply("job", jobPod)
	awaitRestartingAgent("the worker is ready and the job has succeeded", func() bool {
		j := n.pods()["job"]
		return n.isReady("worker") && j.Status.Phase == corev1.PodSucceeded
	})
	var w corev1.Pod // the agent may be dead again in a moment
	awaitRestartingAgent("all have run", func() bool {
		w = n.pods()["worker"]
		return len(n.podOutput("worker")) == 3 && isReady(&w)
	})
	require.Equal(t, []string{"prepare", "main"}, n.podOutput("job"))
	require.Equal(t, []string{"prepare", "helper", "main"}, n.podOutput("worker"))
	for _, name := range []string{"prepare", "helper", "main"} {
		require.Zero(t, restarts(&w, name), "nothing was restarted: %s", name)
	}

	n.remove("worker")
	n.remove("job")
	awaitRestartingAgent("nothing is left", func() bool {
		pods := n.pods()
		return pods != nil && len(pods) == 0
	})
	ran, want := n.podOutput("worker"), []string{"prepare", "helper", "main"}
	for _, name := range []string{"main", "helper"} {
		if slices.Contains(ran, name+"-ended") || !mayLoseSignal(c.Log(), containerID(&w, name)) {
			want = append(want, name+"-ended")
		}
	}
	require.Equal(t, want, ran, "INV-9: each container was stopped once, in order")
	require.Equal(t, []string{"prepare", "main"}, n.podOutput("job"), "INV-7: completed containers do not run again")
	// A call from the killed agent can finish after its successor's first relist. The result is removed as an orphan.
	n.eventually("no container is left", func() bool { return !strings.Contains(strings.TrimSpace(ctr(t, c, "containers", "ls")), "\n") })
}

// mayLoseSignal reports whether containerd may have skipped a container's stop signal. containerd marks the signal as
// sent before sending it. If the agent dies in those milliseconds, neither the canceled call nor any retry sends it,
// and the container is killed after its grace period.
func mayLoseSignal(log, id string) bool {
	return strings.Contains(log, `failed to stop container \"`+id+`\": context canceled`) &&
		regexp.MustCompile(`Skipping the sending of signal \S+ to container \\"`+id).MatchString(log)
}

// killRuns is the number of random runs; raise it with `make test-real RUN=KillAtAnyTime ARGS=-kill.n=50`.
var killRuns = flag.Int("kill.n", 3, "runs of the test that kills the agent at any time")

// TestRealKillAtAnyTime kills the agent repeatedly at random times, while two pods have calls in flight.
func TestRealKillAtAnyTime(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		for run := range *killRuns {
			t.Run(strconv.Itoa(run), func(t *testing.T) {
				random := rand.New(rand.NewPCG(uint64(run), 0))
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
				runPodLifecycle(t, n, c)
				close(ended)
				killing.Wait()
			})
		}
	})
}

// TestRealHotUpgradeKilled sends SIGKILL to the agent before and after each mutating call of a hot upgrade. No client
// request fails, and each of the two hot-upgrade slots (sidecar containers) starts exactly once per upgrade.
func TestRealHotUpgradeKilled(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importHotUpgradeImages(t, c, "empty", "a", "b")
		n, proxy := newProxiedNode(t, bin, c)
		n.start()
		n.apply("front", hotUpgradeSet("a"))
		n.apply("web", strings.ReplaceAll(appPod("web"), "OUT", n.outDir))
		before := n.awaitReady("web")
		n.awaitSidecarSet("front", 1)

		client, stop := startClient(t, before.Status.PodIP)
		upgrades := 0
		for _, stage := range []testenv.Stage{testenv.Before, testenv.After} {
			for at := 1; ; at++ {
				upgrades++
				k := &killer{n: n, stage: stage, at: at}
				proxy.Hook(k.hook)
				n.hotUpgradeSidecar(upgrades)
				// Stopping, creating and starting two slots takes six calls. The effect of the last one can be visible
				// before its response.
				if at <= 6 {
					n.eventually("the agent is killed", func() bool { return k.killPoint() != "" })
				}
				if k.killPoint() == "" {
					break
				}
				t.Logf("killed %s %d", k.killPoint(), at)
			}
		}
		proxy.Hook(func(string, testenv.Stage) error { return nil }) // the last hook is still armed
		stop()
		require.NoError(t, client.Stats().Failure)
		after := n.awaitReady("web")
		require.Equal(t, containerID(&before, "app"), containerID(&after, "app"))
		require.Equal(t, readySince(&before), readySince(&after), "the pod stayed ready")
		for _, slot := range []string{"front-1", "front-2"} {
			require.EqualValues(t, upgrades, restarts(&after, slot), "%s was started once for each upgrade", slot)
		}
		n.remove("web")
		n.awaitGone("web")
	})
}

// hotUpgradeSidecar performs the n-th upgrade of the SidecarSet, restarting the agent if it is killed.
func (n *node) hotUpgradeSidecar(nth int) {
	n.t.Helper()
	n.apply("front", hotUpgradeSet(string("ab"[nth%2])))
	n.eventually(fmt.Sprintf("upgrade %d", nth), func() bool {
		if !n.running() {
			n.start()
		}
		s := n.sidecarSet("front")
		return len(s.Pods) == 1 && s.Pods[0].State == "Updated" && s.Status.ObservedGeneration == int64(nth+1) && s.Status.UpdatedReadyPods == 1
	})
}
