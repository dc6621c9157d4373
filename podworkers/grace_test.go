package podworkers_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// stoppablePod is a running pod with a grace period of 30 seconds. Its container "main" ignores SIGTERM.
type stoppablePod struct {
	*fixture
	pod   *corev1.Pod
	queue *podworkers.UpdateQueue
}

func withStoppablePod(t *testing.T, main corev1.Container, sidecars []corev1.Container, test func(s *stoppablePod)) {
	t.Helper()
	withWorkers(t, func(b *fixture) {
		b.exitDelay["main"] = time.Hour
		main.LivenessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"check"}}}
		s := &stoppablePod{fixture: b, pod: newPod("p", main)}
		for _, c := range sidecars {
			c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
			s.pod.Spec.InitContainers = append(s.pod.Spec.InitContainers, c)
		}
		s.queue = b.start(s.pod)
		b.settle()
		test(s)
	})
}

// stopKinds has the ways to stop the container "main", except a shutdown of the machine.
var stopKinds = map[string]func(s *stoppablePod){
	"deletion":   (*stoppablePod).delete,
	"suspension": func(s *stoppablePod) { s.suspend(pod.ReasonDrained) },
	"swap": func(s *stoppablePod) {
		s.pod = s.pod.DeepCopy()
		s.pod.Spec.Containers[0].Image = "main:2"
		s.queue.Add(podworkers.Update{Pod: s.pod})
	},
	"restart": func(s *stoppablePod) {
		s.queue.Add(podworkers.Update{Restart: &pod.RestartRequest{Token: "1", Containers: []string{"main"}}})
	},
	"failed probe": func(s *stoppablePod) {
		s.queue.PutProbeResults(pod.ProbeResults{ContainerID: s.containerID(s.pod.UID, "main"), Liveness: pod.Failed})
	},
	"new sandbox": func(s *stoppablePod) {
		s.pod = s.pod.DeepCopy()
		s.pod.Spec.HostNetwork = true
		s.queue.Add(podworkers.Update{Pod: s.pod})
	},
}

func forEachStopKind(t *testing.T, main corev1.Container, test func(s *stoppablePod, stop func())) {
	t.Helper()
	for name, stop := range stopKinds {
		t.Run(name, func(t *testing.T) {
			withStoppablePod(t, main, nil, func(s *stoppablePod) { test(s, func() { stop(s) }) })
		})
	}
}

func (s *stoppablePod) delete() { s.queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}}) }

func (s *stoppablePod) suspend(reason string) {
	s.queue.Add(podworkers.Update{Suspend: &pod.SuspendRequest{Reason: reason}})
}

func (s *stoppablePod) setDown(down bool) { s.locked(func() { s.down = down }) }

func (s *stoppablePod) setDelay(op string, d time.Duration) { s.locked(func() { s.delay[op] = d }) }

// endOutage brings the runtime back, and delivers the status of the relist that follows.
func (s *stoppablePod) endOutage() {
	s.setDown(false)
	s.sendStatus(s.queue, s.pod)
}

// disconnectNext makes the next call of an operation fail after a delay, as if the runtime had exited during the call.
func (s *stoppablePod) disconnectNext(op string, after time.Duration) {
	s.locked(func() {
		s.delay[op], s.fails[op] = after, []error{pod.Errorf(pod.ClassUnavailable, "", "the connection broke")}
	})
}

// restartAgent stops the workers, which takes up to ten seconds. A minute later, new workers resume from the stored record.
func (s *stoppablePod) restartAgent(stored func() pod.Record) {
	s.shutdown()
	data, err := json.Marshal(stored())
	require.NoError(s, err)
	var rec pod.Record
	require.NoError(s, json.Unmarshal(data, &rec))
	time.Sleep(time.Minute)
	s.restart()
	s.queue = s.resume(s.pod, rec)
	s.settle()
}

// deliveredStops is stopCalls without the calls that met an outage.
func (s *stoppablePod) deliveredStops() (list []string) {
	errs := s.errs("stop")
	for i, stop := range s.stopCalls() {
		if pod.ClassOf(errs[i]) != pod.ClassUnavailable {
			list = append(list, stop)
		}
	}
	return list
}

func (s *stoppablePod) flushed() pod.Record { return s.disk.flushedState(s.pod.UID) }

func (s *stoppablePod) latest() pod.Record { return s.disk.latestState(s.pod.UID) }

// An outage that begins before a stop does not use up its grace period (invariant INV-5).
func TestOutageBeforeStop(t *testing.T) {
	for name, c := range map[string]struct {
		main  corev1.Container
		hooks int
		want  string
	}{
		"without a hook": {container("main"), 0, "main 30s"},
		"with a hook":    {withHooks("main", pod.PreStop), 1, "main 25s"},
	} {
		t.Run(name, func(t *testing.T) {
			forEachStopKind(t, c.main, func(s *stoppablePod, stop func()) {
				s.setDelay("hook", 5*time.Second)
				s.setDown(true)
				stop()
				time.Sleep(2 * time.Minute)
				s.endOutage()
				time.Sleep(40 * time.Second) // a swap or a restart first waits for the back-off of its pull
				require.Equal(s, c.hooks, s.callCount("hook"))
				require.Equal(s, []string{c.want}, s.deliveredStops())
			})
		})
	}
}

// The next agent knows that the grace period has not begun.
func TestAgentRestartDuringOutage(t *testing.T) {
	withStoppablePod(t, container("main"), nil, func(s *stoppablePod) {
		s.setDown(true)
		s.delete()
		time.Sleep(time.Minute)
		s.restartAgent(func() pod.Record {
			s.setDown(false)
			return s.flushed()
		})
		require.Equal(s, []string{"main 30s"}, s.deliveredStops())
	})
}

// A hook that needs no runtime ends during an outage. The signal gets a grace period afterwards, and the hook is not repeated.
func TestOutageAfterHook(t *testing.T) {
	main := container("main")
	main.Lifecycle = &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 5}}}
	for name, update := range map[string]func(s *stoppablePod){
		"the stop finds the outage": func(*stoppablePod) {},
		"an inspection finds the outage": func(s *stoppablePod) {
			s.queue.Add(podworkers.Update{InspectAfter: s.now()})
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachStopKind(t, main, func(s *stoppablePod, stop func()) {
				stop()
				time.Sleep(time.Second)
				s.setDown(true)
				update(s)
				time.Sleep(2 * time.Minute)
				s.endOutage()
				require.Equal(s, 1, s.callCount("hook"))
				require.Equal(s, []string{"main 30s"}, s.deliveredStops())
			})
		})
	}
}

// A container that has had its signal gains no time from an outage. A sidecar whose turn came during the outage does.
func TestOutageAfterSignal(t *testing.T) {
	for name, c := range map[string]struct {
		mainExits bool
		want      []string
	}{
		"main still runs": {false, []string{"main 2s", "proxy 2s"}},
		"main has exited": {true, []string{"proxy 30s"}},
	} {
		for _, kind := range []string{"deletion", "suspension", "new sandbox"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				withStoppablePod(t, container("main"), []corev1.Container{container("proxy")}, func(s *stoppablePod) {
					s.setDelay("stop", 5*time.Second) // the call ends during the outage
					stopKinds[kind](s)
					s.settle()
					s.setDown(true)
					if c.mainExits {
						s.exit(s.pod.UID, "main", 0)
					}
					time.Sleep(2 * time.Minute)
					s.setDelay("stop", 0)
					s.endOutage()
					require.ElementsMatch(s, c.want, s.deliveredStops())
				})
			})
		}
	}
}

// The time until a failing stop escalates to a kill excludes the outage.
func TestOutageDoesNotEscalate(t *testing.T) {
	forEachStopKind(t, container("main"), func(s *stoppablePod, stop func()) {
		s.setDown(true)
		stop()
		time.Sleep(2 * time.Minute)
		s.locked(func() { s.fails["stop"] = slices.Repeat([]error{errors.New("not ready")}, 50) })
		s.endOutage()
		time.Sleep(20 * time.Second)
		require.Zero(s, s.callCount("kill"))
		time.Sleep(time.Minute)
		require.Equal(s, 1, s.callCount("kill"))
	})
}

// A machine that shuts down does not wait for a new grace period.
func TestMachineShutdownKeepsDeadline(t *testing.T) {
	for name, shutDown := range map[string]func(*stoppablePod){
		"suspends the pod": func(s *stoppablePod) { s.suspend(pod.ReasonTerminated) },
		"fails the pod": func(s *stoppablePod) {
			s.queue.Add(podworkers.Update{Stop: &pod.StopRequest{Reason: pod.ReasonTerminated}})
		},
		"follows a deletion": func(s *stoppablePod) {
			s.delete()
			s.suspend(pod.ReasonTerminated)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStoppablePod(t, withHooks("main", pod.PreStop), nil, func(s *stoppablePod) {
				s.setDown(true)
				shutDown(s)
				time.Sleep(20 * time.Second)
				s.endOutage()
				require.Equal(s, 1, s.callCount("hook"))
				require.Equal(s, []string{"main 10s"}, s.deliveredStops())
			})
		})
	}
}

// An interrupted preStop hook runs once more, with a new grace period. A second interruption changes nothing (invariant INV-5).
func TestInterruptedPreStop(t *testing.T) {
	const again, notAgain = "Warning FailedPreStopHook main: PreStop hook was interrupted, and runs once more",
		"Warning FailedPreStopHook main: PreStop hook was interrupted, and is not run again"
	main := withHooks("main", pod.PreStop)
	t.Run("by an agent restart", func(t *testing.T) {
		forEachStopKind(t, main, func(s *stoppablePod, stop func()) {
			s.setDelay("hook", 20*time.Second)
			stop()
			s.settle()
			s.restartAgent(s.flushed)
			require.Equal(s, 2, s.callCount("hook"))
			require.Empty(s, s.deliveredStops())
			time.Sleep(21 * time.Second)
			require.Equal(s, []string{"main 10s"}, s.deliveredStops())
			require.Equal(s, []string{again}, warnings(s.sink.takeEvents()))
		})
	})
	t.Run("by the runtime", func(t *testing.T) {
		forEachStopKind(t, main, func(s *stoppablePod, stop func()) {
			s.disconnectNext("hook", 20*time.Second)
			stop()
			time.Sleep(41 * time.Second)
			require.Equal(s, 2, s.callCount("hook"))
			require.Equal(s, []string{"main 10s"}, s.deliveredStops())
			require.Equal(s, []string{again}, warnings(s.sink.takeEvents()))
		})
	})
	t.Run("twice", func(t *testing.T) {
		forEachStopKind(t, main, func(s *stoppablePod, stop func()) {
			s.setDelay("hook", time.Hour)
			stop()
			s.settle()
			s.restartAgent(s.flushed)
			s.restartAgent(s.flushed)
			require.Equal(s, 2, s.callCount("hook"))
			require.Equal(s, []string{"main 2s"}, s.deliveredStops())
			require.Equal(s, []string{again, notAgain}, warnings(s.sink.takeEvents()))
		})
	})
}

// A preStop hook that has finished is not repeated after a crash of the agent.
func TestFinishedPreStopIsFlushed(t *testing.T) {
	forEachStopKind(t, withHooks("main", pod.PreStop), func(s *stoppablePod, stop func()) {
		s.setDelay("hook", time.Second)
		stop()
		time.Sleep(2 * time.Second)
		s.restartAgent(s.flushed)
		require.Equal(s, 1, s.callCount("hook"))
		require.Equal(s, []string{"main 29s", "main 2s"}, s.deliveredStops())
	})
}

// If the hook ends while the agent exits, the next agent delivers the signal, and the grace period begins then.
func TestPreStopEndsWhileAgentExits(t *testing.T) {
	forEachStopKind(t, withHooks("main", pod.PreStop), func(s *stoppablePod, stop func()) {
		s.setDelay("hook", 5*time.Second)
		stop()
		s.settle()
		s.restartAgent(s.latest)
		require.Equal(s, 1, s.callCount("hook"))
		require.Equal(s, []string{"main 30s"}, s.deliveredStops())
	})
}

// A runtime that hangs refuses no call, and uses up no grace period either.
func TestRuntimeHangsBeforeStop(t *testing.T) {
	for _, kind := range []string{"deletion", "suspension"} {
		t.Run(kind, func(t *testing.T) {
			withStoppablePod(t, withHooks("main", pod.PreStop), nil, func(s *stoppablePod) {
				s.setDelay("hook", 5*time.Second)
				s.setDelay("inspect", time.Hour)
				stopKinds[kind](s)
				time.Sleep(2 * time.Minute)
				s.setDelay("inspect", 0)
				time.Sleep(3 * time.Minute)
				require.Equal(s, 1, s.callCount("hook"))
				require.Equal(s, []string{"main 25s"}, s.deliveredStops())
			})
		})
	}
}

// A sidecar whose turn came while no agent ran gets a grace period. It gets no further period after its signal.
func TestSidecarTurnComesWithoutAgent(t *testing.T) {
	for _, kind := range []string{"deletion", "suspension", "new sandbox"} {
		t.Run(kind, func(t *testing.T) {
			withStoppablePod(t, container("main"), []corev1.Container{container("proxy")}, func(s *stoppablePod) {
				s.locked(func() { s.exitDelay["proxy"] = time.Hour })
				stopKinds[kind](s)
				s.settle()
				s.restartAgent(func() pod.Record {
					s.exit(s.pod.UID, "main", 0)
					return s.flushed()
				})
				s.restartAgent(s.flushed)
				require.Equal(s, []string{"main 30s", "proxy 30s", "proxy 2s"}, s.deliveredStops())
			})
		})
	}
}

// As with the kubelet, a preStop hook that uses up the grace period continues during the two extra seconds of its container.
func TestOverdueHookEndsWithItsContainer(t *testing.T) {
	forEachStopKind(t, withHooks("main", pod.PreStop), func(s *stoppablePod, stop func()) {
		s.setDelay("hook", time.Hour)
		stop()
		time.Sleep(31500 * time.Millisecond)
		require.Equal(s, []string{"main 2s"}, s.stopCalls())
		require.Equal(s, []error{nil}, s.errs("hook"), "the hook has not been canceled")
		time.Sleep(time.Second)
		require.Equal(s, pod.ClassCancelled, pod.ClassOf(s.errs("hook")[0]))
	})
}

// Whatever ends an overdue hook, the hook is not repeated or reported again, and the container gets no new grace period.
func TestResultOfOverdueHookIsIgnored(t *testing.T) {
	for name, end := range map[string]func(s *stoppablePod){
		"failure":    func(s *stoppablePod) { s.locked(func() { s.fails["hook"] = []error{errors.New("exit code 137")} }) },
		"disconnect": func(s *stoppablePod) { s.disconnectNext("hook", 31*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			forEachStopKind(t, withHooks("main", pod.PreStop), func(s *stoppablePod, stop func()) {
				s.setDelay("hook", 31*time.Second)
				end(s)
				stop()
				time.Sleep(2 * time.Minute)
				require.Equal(s, 1, s.callCount("hook"))
				require.Equal(s, []string{"main 2s"}, s.stopCalls())
				reports := slices.DeleteFunc(s.sink.takeEvents(), func(e string) bool { return !strings.Contains(e, "FailedPreStopHook") })
				require.Equal(s, []string{"Warning FailedPreStopHook main: PreStop hook did not finish within the grace period"}, reports)
			})
		})
	}
}
