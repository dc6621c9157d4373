package probes_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/probes"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a Manager under synctest, with scripted exec results.
type fixture struct {
	testing.TB
	*probes.Manager
	pod   *corev1.Pod
	began time.Time

	mu         sync.Mutex // guards the fields below
	handlers   map[string]func(ctx context.Context) (int, error)
	at         map[string][]time.Duration // when each command was run
	inFlight   map[string]int
	maxRunning int
	running    int
	overlap    bool
	published  []string
	events     []string
	results    []string
}

func withManager(t *testing.T, test func(s *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		s := &fixture{
			TB: t, began: time.Now(), at: map[string][]time.Duration{}, inFlight: map[string]int{},
			handlers: map[string]func(context.Context) (int, error){},
			pod:      &corev1.Pod{Namespace: "shop", Name: "web", UID: "uid-web"},
		}
		s.Manager = probes.New(context.Background(), probes.Options{
			Execer: s,
			Event: func(_ *corev1.Pod, e probes.Event) {
				s.record(&s.events, fmt.Sprintf("%s %s: %s", e.Container, e.Reason, e.Message))
			},
			Observe: func(_ *corev1.Pod, container string, kind pod.ProbeKind, r probes.Result, _ time.Duration) {
				s.record(&s.results, fmt.Sprintf("%s %s %s", container, kind, r))
			},
		})
		test(s)
		s.Stop()
	})
}

func (s *fixture) record(list *[]string, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, text)
}

func (s *fixture) take(list *[]string) []string {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	out := *list
	*list = nil
	return out
}

// PutProbeResults implements probes.Inbox.
func (s *fixture) PutProbeResults(v pod.ProbeResults) {
	s.record(&s.published, fmt.Sprintf("%v %s %v/%v/%v", time.Since(s.began), v.ContainerID, v.Startup, v.Liveness, v.Readiness))
}

func (s *fixture) ExecSync(ctx context.Context, id string, command []string, timeout time.Duration, _ int) (output string, code int, err error) {
	name := id + " " + command[0]
	s.mu.Lock()
	s.at[name] = append(s.at[name], time.Since(s.began))
	s.inFlight[name]++
	s.running++
	s.maxRunning = max(s.maxRunning, s.running)
	s.overlap = s.overlap || s.inFlight[name] > 1
	handler := s.handlers[command[0]]
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.inFlight[name]--
		s.running--
	}()
	if handler == nil {
		return "", 0, nil
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	code, err = handler(timeoutCtx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = pod.Errorf(pod.ClassDeadline, "", "timed out")
	}
	return "output\n", code, err
}

func (s *fixture) setHandler(name string, f func(ctx context.Context) (int, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handlers[name] = f
}

func (s *fixture) setExitCode(name string, code int) {
	s.setHandler(name, func(context.Context) (int, error) { return code, nil })
}

func (s *fixture) times(name string) []time.Duration {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at[name]
}

func probe(command string) *corev1.Probe {
	return &corev1.Probe{
		Exec:           &corev1.ExecAction{Command: []string{command}},
		TimeoutSeconds: 1, PeriodSeconds: 10, SuccessThreshold: 1, FailureThreshold: 3,
	}
}

func target(id string, kind pod.ProbeKind, change ...func(*corev1.Probe)) pod.ProbeTarget {
	command := strings.ToLower(kind.String())
	c := &corev1.Container{Name: "main"}
	p := probe(command)
	for _, f := range change {
		f(p)
	}
	switch kind {
	case pod.Startup:
		c.StartupProbe = p
	case pod.Liveness:
		c.LivenessProbe = p
	case pod.Readiness, pod.Handover:
		c.ReadinessProbe = p
	}
	return pod.ProbeTarget{Container: c, ContainerID: id, Kind: kind}
}

func secs(list ...float64) []time.Duration {
	var out []time.Duration
	for _, n := range list {
		out = append(out, time.Duration(n*float64(time.Second)))
	}
	return out
}

// A probe runs immediately and then every period. A changed result is published once it reaches its threshold.
func TestSchedule(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.Set(s.pod, []pod.ProbeTarget{target("c1", pod.Readiness)}, s)
		time.Sleep(25 * time.Second)
		require.Equal(s, secs(0, 10, 20), s.times("c1 readiness"))
		require.Equal(s, []string{"0s c1 none/none/passed"}, s.take(&s.published))
		s.setExitCode("readiness", 1)
		time.Sleep(30 * time.Second)
		require.Equal(s, []string{"50s c1 none/none/failed"}, s.take(&s.published))
		require.Equal(s, []string{"main Unhealthy: Readiness probe failed: output\n"}, s.take(&s.events)[:1])
		s.setExitCode("readiness", 0)
		time.Sleep(10 * time.Second)
		require.Equal(s, []string{"1m0s c1 none/none/passed"}, s.take(&s.published))
		require.Equal(s, []string{"main Readiness successful", "main Readiness successful", "main Readiness successful", "main Readiness failed"}, s.take(&s.results)[:4])
	})
}

// The initial delay counts from the container's start, not from when the probe was added.
func TestInitialDelay(t *testing.T) {
	withManager(t, func(s *fixture) {
		one := target("c1", pod.Liveness, func(p *corev1.Probe) { p.InitialDelaySeconds, p.PeriodSeconds = 15, 7 })
		one.Age = 4 * time.Second
		s.Set(s.pod, []pod.ProbeTarget{one}, s)
		time.Sleep(20 * time.Second)
		require.Equal(s, secs(11, 18), s.times("c1 liveness"))
	})
}

// A new container has initialDelaySeconds + failureThreshold * periodSeconds before a probe stops it.
func TestTimeToStart(t *testing.T) {
	for _, tt := range []struct {
		name     string
		kind     pod.ProbeKind
		known    pod.ProbeResult
		passesAt time.Duration // the probe fails at all other times
		want     []string
	}{
		{"liveness", pod.Liveness, pod.NoResult, 0, []string{"35s c none/failed/none"}},
		{"startup", pod.Startup, pod.NoResult, 0, []string{"35s c failed/none/none"}},
		{"the last run passes", pod.Startup, pod.NoResult, 35 * time.Second, []string{"35s c passed/none/none"}},
		{"the first run passes", pod.Liveness, pod.NoResult, 5 * time.Second, []string{"5s c none/passed/none", "35s c none/failed/none"}},
		{"an adopted container had passed", pod.Liveness, pod.Passed, 0, []string{"25s c none/failed/none"}},
		{"readiness stops nothing", pod.Readiness, pod.NoResult, 0, []string{"25s c none/none/failed"}},
	} {
		withManager(t, func(s *fixture) {
			s.setHandler(strings.ToLower(tt.kind.String()), func(context.Context) (int, error) {
				if time.Since(s.began) == tt.passesAt {
					return 0, nil
				}
				return 1, nil
			})
			one := target("c", tt.kind, func(p *corev1.Probe) { p.InitialDelaySeconds = 5 })
			one.Known = tt.known
			s.Set(s.pod, []pod.ProbeTarget{one}, s)
			time.Sleep(time.Minute)
			require.Equal(s, tt.want, s.take(&s.published), tt.name)
		})
	}
}

// A probe with a final result does not run again, even if Set repeats it. A restarted container gets a new counter.
func TestFinalResult(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.setExitCode("liveness", 1)
		s.setExitCode("startup", 1)
		first := []pod.ProbeTarget{target("c1", pod.Liveness), target("c1", pod.Startup)}
		s.Set(s.pod, first, s)
		time.Sleep(15 * time.Second)
		require.Empty(s, s.take(&s.published))
		second := []pod.ProbeTarget{target("c2", pod.Liveness), target("c2", pod.Startup)}
		s.Set(s.pod, second, s)
		time.Sleep(15 * time.Second)
		require.Empty(s, s.take(&s.published), "failures do not carry over to the restarted container")
		time.Sleep(time.Minute)
		require.ElementsMatch(s, []string{"45s c2 none/failed/none", "45s c2 failed/none/none"}, s.take(&s.published))
		s.Set(s.pod, second, s)
		time.Sleep(time.Minute)
		require.Equal(s, secs(15, 25, 35, 45), s.times("c2 liveness"))
		require.Equal(s, secs(0, 10), s.times("c1 liveness"))

		s.setExitCode("startup", 0)
		s.Set(s.pod, []pod.ProbeTarget{target("c3", pod.Startup)}, s)
		time.Sleep(time.Minute)
		require.Len(s, s.times("c3 startup"), 1)
		require.Equal(s, 1, s.Len())
		s.Set(s.pod, nil, s)
		require.Zero(s, s.Len())
	})
}

// After an agent restart, stored results hold until a threshold is reached (INV-10). First runs are jittered over one
// period, unless the pod is waiting for their result.
func TestAgentRestart(t *testing.T) {
	withManager(t, func(s *fixture) {
		restored := func(id string, kind pod.ProbeKind, storedResult pod.ProbeResult) pod.ProbeTarget {
			one := target(id, kind)
			one.Inherited, one.Known = true, storedResult
			return one
		}
		var targets []pod.ProbeTarget
		for i := range 200 {
			targets = append(targets, restored(fmt.Sprint("r", i), pod.Readiness, pod.Passed))
		}
		s.setExitCode("readiness", 1)
		s.Set(s.pod, targets, s)
		time.Sleep(10 * time.Second)
		early := 0
		for i := range 200 {
			at := s.times(fmt.Sprint("r", i, " readiness"))
			require.NotEmpty(s, at)
			require.Less(s, at[0], 10*time.Second)
			if at[0] < 5*time.Second {
				early++
			}
		}
		require.InDelta(s, 100, early, 50)
		time.Sleep(9 * time.Second)
		require.Empty(s, s.take(&s.published), "two failures at most so far")
		time.Sleep(11 * time.Second)
		require.Len(s, s.take(&s.published), 200)
		s.Set(s.pod, []pod.ProbeTarget{
			restored("a", pod.Readiness, pod.NoResult), restored("b", pod.Startup, pod.NoResult), restored("c", pod.Readiness, pod.Failed),
		}, s)
		require.Equal(s, secs(30), s.times("a readiness"))
		require.Equal(s, secs(30), s.times("b startup"))
		time.Sleep(10 * time.Second)
		require.NotContains(s, strings.Join(s.take(&s.published), "\n"), " c ", "a failing probe must not flap")
	})
}

// A hung command fails at its timeout. Runs never overlap, and missed periods are skipped.
func TestHungExecTimesOut(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.setHandler("readiness", func(ctx context.Context) (int, error) { <-ctx.Done(); return 0, ctx.Err() })
		one := target("c1", pod.Readiness, func(p *corev1.Probe) { p.TimeoutSeconds, p.PeriodSeconds, p.FailureThreshold = 5, 2, 2 })
		one.Known = pod.Passed
		s.Set(s.pod, []pod.ProbeTarget{one}, s)
		time.Sleep(14 * time.Second)
		require.Equal(s, secs(0, 6, 12), s.times("c1 readiness"))
		require.Equal(s, []string{"11s c1 none/none/failed"}, s.take(&s.published))
		require.Contains(s, s.take(&s.events)[0], `Readiness probe failed: command timed out: "readiness" timed out after 5s`)
		require.False(s, s.overlap)
	})
}

// A runtime outage causes no failures or pod events. Other exec errors are tried three times per period and recorded as
// events, but do not count as failures either.
func TestOutage(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.Set(s.pod, []pod.ProbeTarget{target("c1", pod.Readiness), target("c1", pod.Liveness)}, s)
		synctest.Wait()
		require.Equal(s, []string{"0s c1 none/none/passed", "0s c1 none/passed/none"}, sorted(s.take(&s.published)))
		unavailable := func(context.Context) (int, error) { return 0, pod.Errorf(pod.ClassUnavailable, "", "unavailable") }
		s.setHandler("readiness", unavailable)
		s.setHandler("liveness", unavailable)
		before := len(s.times("c1 readiness"))
		time.Sleep(time.Hour)
		require.Empty(s, s.take(&s.published))
		require.Empty(s, s.take(&s.events))
		require.Len(s, s.times("c1 readiness"), before+360, "one attempt per period")

		s.setHandler("readiness", func(context.Context) (int, error) { return 0, errors.New("no such program") })
		before = len(s.times("c1 readiness"))
		time.Sleep(time.Minute)
		require.Len(s, s.times("c1 readiness"), before+18)
		require.Empty(s, s.take(&s.published))
		events := s.take(&s.events)
		require.Len(s, events, 6)
		require.Equal(s, "main Unhealthy: Readiness probe errored and resulted in unknown state: no such program", events[0])

		tries := 0
		s.setHandler("readiness", func(context.Context) (int, error) {
			if tries++; tries%3 != 0 {
				return 0, errors.New("a transient error")
			}
			return 0, nil
		})
		time.Sleep(time.Minute)
		require.Empty(s, s.take(&s.events), "the third try worked")
	})
}

func sorted(list []string) []string {
	if len(list) == 2 && list[0] > list[1] {
		list[0], list[1] = list[1], list[0]
	}
	return list
}

// A removed probe is canceled without a result. If it is added again, it waits for the previous run to return.
func TestCancel(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.setHandler("readiness", func(ctx context.Context) (int, error) {
			<-ctx.Done()
			time.Sleep(3 * time.Second) // the runtime is slow to cancel
			return 1, nil
		})
		one := []pod.ProbeTarget{target("c1", pod.Readiness, func(p *corev1.Probe) { p.TimeoutSeconds, p.FailureThreshold = 60, 1 })}
		s.Set(s.pod, one, s)
		time.Sleep(time.Second)
		s.Set(s.pod, nil, s)
		require.Equal(s, 1, s.Len(), "it is tracked until its run returns")
		time.Sleep(time.Second)
		s.setExitCode("readiness", 0)
		s.Set(s.pod, one, s)
		time.Sleep(10 * time.Second)
		require.Equal(s, secs(0, 4), s.times("c1 readiness"))
		require.False(s, s.overlap)
		require.Equal(s, []string{"4s c1 none/none/passed"}, s.take(&s.published))
		require.Empty(s, s.take(&s.events))
		s.Set(s.pod, nil, s)
		synctest.Wait()
		require.Zero(s, s.Len())
	})
}

// Stop waits for the runs in flight and starts no more.
func TestStop(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.setHandler("readiness", func(ctx context.Context) (int, error) { <-ctx.Done(); return 1, nil })
		one := []pod.ProbeTarget{target("c1", pod.Readiness, func(p *corev1.Probe) { p.TimeoutSeconds, p.FailureThreshold = 60, 1 })}
		s.Set(s.pod, one, s)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- s.Run(ctx) }()
		time.Sleep(time.Second)
		cancel()
		require.NoError(s, <-ended)
		require.Empty(s, s.take(&s.published), "a canceled run has no result")
		s.Set(s.pod, []pod.ProbeTarget{target("c2", pod.Readiness)}, s)
		time.Sleep(time.Minute)
		require.Empty(s, s.times("c2 readiness"))
	})
}

// Concurrency is limited, and waiting for a slot is not a failure.
func TestConcurrencyLimit(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.setHandler("readiness", func(context.Context) (int, error) { time.Sleep(100 * time.Millisecond); return 0, nil })
		var targets []pod.ProbeTarget
		for i := range 1000 {
			targets = append(targets, target(fmt.Sprint("c", i), pod.Readiness))
		}
		s.Set(s.pod, targets, s)
		time.Sleep(9 * time.Second)
		require.Len(s, s.take(&s.published), 1000)
		require.Equal(s, 128, s.maxRunning)
	})
}

func TestLongOutputIsTruncated(t *testing.T) {
	withManager(t, func(s *fixture) {
		s.setHandler("readiness", func(context.Context) (int, error) { return 0, errors.New(strings.Repeat("ä", 5000)) })
		s.Set(s.pod, []pod.ProbeTarget{target("c1", pod.Readiness)}, s)
		synctest.Wait()
		events := s.take(&s.events)
		require.Len(s, events, 1)
		require.LessOrEqual(s, len(events[0]), 1024+len("main Unhealthy: "))
		require.True(s, strings.HasSuffix(events[0], "ä"))
	})
}
