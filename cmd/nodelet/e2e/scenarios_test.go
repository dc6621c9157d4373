package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Scenarios are black-box tests of the pod lifecycle. The same manifests run on fakecri and on real containerd, and are
// checked through pod status, events and an output file that the containers append to. All scenarios of a runtime run
// concurrently on one agent, each with its own pod.

// The test images. No registry listens at the address of imageMissing.
const (
	imageOne     = "nodelet.local/busybox:1"
	imageTwo     = "nodelet.local/busybox:2"
	imageMissing = "127.0.0.1:1/missing:1"
)

var (
	scenarioTimeout = flag.Duration("scenario.timeout", waitTimeout, "how long a scenario waits for a condition")
	// Some scenarios are timing-sensitive, and starting all pods at once would delay each by minutes.
	scenarioParallelism = flag.Int("scenario.parallel", 8, "how many scenarios run concurrently on a real runtime")
	scenarioFilter      = flag.String("scenario.run", "", "regular expression that selects scenarios; empty for all")
)

// scenario tests the lifecycle of one pod.
type scenario struct {
	name string
	run  func(s *scenarioT)
}

// scenarioRunner runs scenarios on one node.
type scenarioRunner struct {
	n   *node
	cri runtimeapi.RuntimeServiceClient
	// oom is a command that exceeds its memory limit.
	oom []string
	// deadline is an active deadline, in seconds, that leaves time to start.
	deadline int64
	// exclude reports whether to skip a scenario.
	exclude func(name string) bool
	// semaphore limits the number of concurrent scenarios.
	semaphore chan struct{}
	// reboot simulates a reboot by killing all containers and sandboxes.
	reboot func(ctx context.Context) error

	mu     sync.Mutex // guards the fields below
	pods   map[string]corev1.Pod
	phases map[types.UID][]corev1.PodPhase // observed phases, in order
	polls  int
}

// newScenarioRunner starts an agent with short back-offs.
func newScenarioRunner(t *testing.T, n *node, parallelism int) *scenarioRunner {
	t.Helper()
	n.configure("crashLoopBackOff: {maxContainerRestartPeriod: 1s}\n")
	conn, err := grpc.NewClient(n.endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	runner := &scenarioRunner{n: n, cri: runtimeapi.NewRuntimeServiceClient(conn), semaphore: make(chan struct{}, parallelism), phases: map[types.UID][]corev1.PodPhase{}}
	runner.reboot = runner.stopAll
	n.start()
	ctx, cancel := context.WithCancel(t.Context())
	var watch sync.WaitGroup
	watch.Go(func() { runner.watch(ctx) })
	t.Cleanup(func() { cancel(); watch.Wait() })
	return runner
}

// watch polls the pods on behalf of all scenarios.
func (runner *scenarioRunner) watch(ctx context.Context) {
	for ctx.Err() == nil {
		var list corev1.PodList
		err := runner.n.get("/pods", &list)
		runner.mu.Lock()
		if err == nil {
			runner.polls++
			runner.pods = map[string]corev1.Pod{}
			for i := range list.Items {
				p := &list.Items[i]
				runner.pods[p.Name] = *p
				if seen := runner.phases[p.UID]; len(seen) == 0 || seen[len(seen)-1] != p.Status.Phase {
					runner.phases[p.UID] = append(seen, p.Status.Phase)
				}
			}
		}
		runner.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(40 * time.Millisecond):
		}
	}
}

// stopAll kills every container and stops every sandbox.
func (runner *scenarioRunner) stopAll(ctx context.Context) error {
	list, err := runner.cri.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{})
	if err != nil {
		return err
	}
	for _, b := range list.GetItems() {
		_, stopErr := runner.cri.StopPodSandbox(ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: b.GetId()})
		err = errors.Join(err, stopErr)
	}
	return err
}

func (runner *scenarioRunner) skips(name string) bool {
	return (runner.exclude != nil && runner.exclude(name)) || !regexp.MustCompile(*scenarioFilter).MatchString(name)
}

// run runs the scenarios concurrently, and reports each as a subtest.
func (runner *scenarioRunner) run(t *testing.T, scenarios []scenario) {
	t.Helper()
	scenarios = slices.DeleteFunc(scenarios, func(sc scenario) bool { return runner.skips(sc.name) })
	runs := make([]*scenarioT, len(scenarios))
	for i, sc := range scenarios {
		s := &scenarioT{scenarioRunner: runner, name: strings.ToLower(strings.ReplaceAll(sc.name, " ", "-")), ctx: t.Context(), done: make(chan struct{})}
		runs[i] = s
		go func() {
			defer close(s.done)
			s.semaphore <- struct{}{}
			defer s.cleanup()
			sc.run(s)
		}()
	}
	for i, s := range runs {
		t.Run(scenarios[i].name, func(t *testing.T) {
			<-s.done
			for _, problem := range s.problems {
				t.Error(problem)
			}
		})
	}
}

// scenarioT is the testing.T of one scenario. Call its methods only from the scenario's goroutine, which a failed assertion
// terminates.
type scenarioT struct {
	*scenarioRunner

	name     string
	ctx      context.Context //nolint:containedctx // the test's context, scoped to one scenario
	done     chan struct{}
	problems []string
}

// Errorf implements [require.TestingT].
func (s *scenarioT) Errorf(format string, args ...any) {
	p, _ := s.current()
	state, _ := json.MarshalIndent(p.Status, "", " ")
	s.problems = append(s.problems, fmt.Sprintf(format, args...)+"\noutput: "+strings.Join(s.podOutput(), " ")+
		"\nevents:\n"+strings.Join(s.events(), "\n")+"\nstatus:\n"+tail(string(state), 120))
}

// cleanup deletes the scenario's pod and releases the semaphore.
func (s *scenarioT) cleanup() {
	if err := os.Remove(filepath.Join(s.n.manifests, s.name+".yaml")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.problems = append(s.problems, err.Error())
	}
	<-s.semaphore
}

// FailNow implements [require.TestingT].
func (*scenarioT) FailNow() { goruntime.Goexit() }

// current returns the scenario's pod from the latest poll.
func (s *scenarioT) current() (corev1.Pod, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.pods[s.name]
	return p, ok
}

// awaitPoll returns after the next poll of the pods, or after a second.
func (runner *scenarioRunner) awaitPoll() {
	pollCount := func() int {
		runner.mu.Lock()
		defer runner.mu.Unlock()
		return runner.polls
	}
	began := time.Now()
	for now := pollCount(); pollCount() == now && time.Since(began) < time.Second; {
		time.Sleep(10 * time.Millisecond)
	}
}

// eventually waits until a condition holds.
func (s *scenarioT) eventually(what string, holds func() bool) {
	for deadline := time.Now().Add(*scenarioTimeout); !holds(); s.awaitPoll() {
		if time.Now().After(deadline) {
			require.FailNow(s, "timed out: "+what)
		}
	}
}

// await waits until the pod satisfies a condition.
func (s *scenarioT) await(what string, holds func(p *corev1.Pod) bool) corev1.Pod {
	var p corev1.Pod
	s.eventually(what, func() bool {
		found, ok := s.current()
		p = found
		return ok && holds(&p)
	})
	return p
}

func (s *scenarioT) awaitReady() corev1.Pod { return s.await("ready", isReady) }

func (s *scenarioT) awaitPhase(phase corev1.PodPhase) corev1.Pod {
	return s.await(string(phase), func(p *corev1.Pod) bool { return p.Status.Phase == phase })
}

// consistently requires that a condition holds throughout d.
func (s *scenarioT) consistently(d time.Duration, what string, holds func() bool) {
	for deadline := time.Now().Add(d); time.Now().Before(deadline); s.awaitPoll() {
		require.True(s, holds(), what)
	}
}

// apply atomically writes the pod's manifest.
func (s *scenarioT) apply(p *corev1.Pod) {
	text, err := json.Marshal(p)
	require.NoError(s, err)
	temp := filepath.Join(s.n.dir, s.name+".new")
	require.NoError(s, os.WriteFile(temp, text, 0o600))
	require.NoError(s, os.Rename(temp, filepath.Join(s.n.manifests, s.name+".yaml")))
}

func (s *scenarioT) remove() {
	require.NoError(s, os.Remove(filepath.Join(s.n.manifests, s.name+".yaml")))
}

func (s *scenarioT) awaitGone() {
	s.eventually("gone", func() bool { _, exists := s.current(); return !exists })
}

// podOutput returns the lines that the pod's containers have logged.
func (s *scenarioT) podOutput() []string { return s.n.podOutput(s.name) }

// awaitOutputLines waits until the output file has exactly these lines.
func (s *scenarioT) awaitOutputLines(lines ...string) {
	s.eventually("the output is "+strings.Join(lines, " "), func() bool { return len(s.podOutput()) >= len(lines) })
	require.Equal(s, lines, s.podOutput())
}

// awaitLine waits until a line occurs at least the given number of times in the output file.
func (s *scenarioT) awaitLine(line string, times int) {
	s.eventually(fmt.Sprintf("%s is written %d times", line, times), func() bool { return s.count(line) >= times })
}

func (s *scenarioT) count(line string) int {
	n := 0
	for _, l := range s.podOutput() {
		if l == line {
			n++
		}
	}
	return n
}

// requireOrder requires that one line was written before another.
func (s *scenarioT) requireOrder(first, second string) {
	lines := s.podOutput()
	i, j := slices.Index(lines, first), slices.Index(lines, second)
	require.True(s, i >= 0 && j > i, "%s comes before %s", first, second)
}

// touch creates the file that scripts refer to as LOG-name.
func (s *scenarioT) touch(name string) {
	require.NoError(s, os.WriteFile(filepath.Join(s.n.outDir, s.name+"-"+name), nil, 0o600))
}

// removeFile removes a file created by touch.
func (s *scenarioT) removeFile(name string) {
	require.NoError(s, os.Remove(filepath.Join(s.n.outDir, s.name+"-"+name)))
}

// events returns the events of the pod, as "reason message".
func (s *scenarioT) events() []string {
	var list corev1.EventList
	if err := s.n.get("/events", &list); err != nil {
		return []string{err.Error()}
	}
	var out []string
	for i := range list.Items {
		if e := &list.Items[i]; e.InvolvedObject.Name == s.name {
			out = append(out, e.Reason+" "+e.Message)
		}
	}
	return out
}

// awaitEvent waits for an event that contains text.
func (s *scenarioT) awaitEvent(text string) {
	s.eventually("the event "+text, func() bool {
		return slices.ContainsFunc(s.events(), func(e string) bool { return strings.Contains(e, text) })
	})
}

// seenPhases returns the observed phases of the pod with this UID.
func (s *scenarioT) seenPhases(uid types.UID) []corev1.PodPhase {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.phases[uid])
}

// TestScenarios runs the scenarios on fakecri, emulating both containerd versions.
func TestScenarios(t *testing.T) {
	bin := binary(t)
	for _, flavor := range []fakecri.Flavor{fakecri.Containerd24, fakecri.Containerd16} {
		t.Run(string(flavor), func(t *testing.T) {
			if flavor == fakecri.Containerd16 {
				needs.Long(t)
			}
			n := newNodeWithoutRuntime(t, bin)
			require.NoError(t, os.MkdirAll(n.outDir, 0o700))
			cri := fakecri.New(fakecri.Options{Flavor: flavor, LogFiles: true, Images: []fakecri.Image{
				{Ref: imageOne, Present: true},
				{Ref: imageTwo, Present: true},
				{Ref: imageMissing, PullError: status.Error(codes.Unknown, "dial tcp 127.0.0.1:1: connect: connection refused")},
			}})
			socket := filepath.Join(n.dir, "fake.sock")
			require.NoError(t, cri.Listen(socket))
			t.Cleanup(cri.Close)
			proxy, err := testenv.NewProxy(t.Context(), strings.TrimPrefix(n.endpoint, "unix://"), socket)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, proxy.Close()) })
			runner := newScenarioRunner(t, n, 1000)
			proxy.Hook(runner.observeFinalPhase)
			runner.oom, runner.deadline = []string{"oom"}, 4
			runner.reboot = func(context.Context) error {
				cri.Reboot()
				return cri.Resume()
			}
			runner.runAll(t)
		})
	}
}

// observeFinalPhase is a proxy hook that delays the removal of a sandbox until the pods have been polled. A deleted pod would
// otherwise have its final phase for only a few milliseconds.
func (runner *scenarioRunner) observeFinalPhase(method string, stage testenv.Stage) error {
	if method == "RemovePodSandbox" && stage == testenv.Before {
		runner.awaitPoll()
		runner.awaitPoll() // the first poll may have started before this call
	}
	return nil
}

// TestRealScenarios runs the scenarios on both containerd versions. To save time, the restart policies are split between
// them: their semantics do not depend on the runtime.
func TestRealScenarios(t *testing.T) {
	needs.Isolation(t)
	forEachRuntimeExclusive(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		n, proxy := newProxiedNode(t, bin, c)
		runner := newScenarioRunner(t, n, *scenarioParallelism)
		proxy.Hook(runner.observeFinalPhase)
		runner.oom, runner.deadline = []string{"tail", "/dev/zero"}, 30
		ownPolicies := map[testenv.Flavor]string{testenv.Debian: " (always|never)$", testenv.V2: " onfailure$"}[c.Flavor()]
		runner.exclude = func(name string) bool {
			return regexp.MustCompile(anyPolicy).MatchString(name) && !regexp.MustCompile(ownPolicies).MatchString(name)
		}
		runner.runAll(t)
	})
}

const anyPolicy = " (always|onfailure|never)$"

// runAll runs the uninterrupted scenarios, then those with an agent restart, then those with a reboot.
func (runner *scenarioRunner) runAll(t *testing.T) {
	t.Helper()
	t.Run("lifecycle", func(t *testing.T) {
		runner.run(t, slices.Concat(inPlaceUpdateScenarios(), initScenarios(), sidecarScenarios(), hookScenarios(), terminationScenarios(), restartAllScenarios(), orderScenarios()))
		runner.n.removeAllPods()
	})
	t.Run("agent", func(t *testing.T) {
		runner.runDisrupted(t, agentRestartScenarios(), func() {
			runner.n.kill()
			time.Sleep(time.Second)
		})
		runner.n.removeAllPods()
	})
	t.Run("reboot", func(t *testing.T) {
		runner.runDisrupted(t, rebootScenarios(), func() {
			runner.n.kill()
			require.NoError(t, runner.reboot(t.Context()))
		})
	})
}

// disruptedScenario is a scenario that is interrupted by an agent restart or a reboot.
type disruptedScenario struct {
	name string
	// setup runs up to the disruption, and returns the checks to run after it.
	setup func(s *scenarioT) (after func())
}

// runDisrupted sets up all scenarios, calls disrupt to kill the agent, restarts it, and resumes the scenarios.
func (runner *scenarioRunner) runDisrupted(t *testing.T, scenarios []disruptedScenario, disrupt func()) {
	t.Helper()
	scenarios = slices.DeleteFunc(scenarios, func(sc disruptedScenario) bool { return runner.skips(sc.name) })
	var setUp, disruption sync.WaitGroup
	setUp.Add(len(scenarios))
	restarted := make(chan struct{})
	disruption.Go(func() {
		setUp.Wait()
		disrupt()
		runner.n.start()
		close(restarted)
	})
	var list []scenario
	for _, sc := range scenarios {
		list = append(list, scenario{sc.name, func(s *scenarioT) {
			var once sync.Once
			arrive := func() { once.Do(setUp.Done) }
			defer arrive() // also if the setup fails
			after := sc.setup(s)
			arrive()
			<-s.semaphore // holding the semaphore at the barrier would deadlock
			<-restarted
			s.semaphore <- struct{}{}
			s.eventually("the agent responds", func() bool { return runner.n.pods() != nil })
			s.awaitPoll()
			after()
		}})
	}
	runner.run(t, list)
	disruption.Wait()
}
