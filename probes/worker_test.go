package probes

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// startingServer stands in for the prober of a program that starts to answer at a given time, and records what the worker does.
type startingServer struct {
	began     time.Time
	listensAt time.Duration
	// sickFrom and sickUntil, if set, bound a later time in which it does not answer.
	sickFrom, sickUntil time.Duration
	// failAfter is how long a failed run takes.
	failAfter time.Duration
	// rejects means that it answers a failed run with an HTTP status.
	rejects bool

	runs      []float64 // in seconds since began
	cancelled int       // how many of the runs were cut short
	published []string
	passedAt  time.Duration
	events    int
	// observedFailures counts the failures in the metrics.
	observedFailures int
}

func (s *startingServer) probe(ctx context.Context) (r Result, output string, err error) {
	at := time.Since(s.began)
	s.runs = append(s.runs, at.Seconds())
	if at >= s.listensAt && (at < s.sickFrom || at >= s.sickUntil) {
		return Success, "", nil
	}
	if !host.Sleep(ctx, s.failAfter) {
		s.cancelled++
	}
	if s.rejects {
		return rejection, "503", nil
	}
	return Failure, "connection refused", nil
}

func (s *startingServer) PutProbeResults(results ProbeResults) {
	result, early := max(results.Startup, results.Readiness, results.Liveness), max(results.EarlyStartup, results.EarlyReadiness)
	text := map[ProbeResult]string{NoResult: result.String(), Passed: "passed early", Failed: "withdrawn"}[early]
	s.published = append(s.published, fmt.Sprint(time.Since(s.began).Round(10*time.Millisecond), " ", text))
	if (result == Passed || early == Passed) && s.passedAt == 0 {
		s.passedAt = time.Since(s.began)
	}
}

// probeChange edits the pod or the target of a local pod's TCP readiness probe, whose period is five seconds.
type probeChange func(*corev1.Pod, *ProbeTarget)

func asExec(_ *corev1.Pod, t *ProbeTarget) {
	t.Probe().ProbeHandler = corev1.ProbeHandler{Exec: &corev1.ExecAction{}}
}

func asStartup(_ *corev1.Pod, t *ProbeTarget) { t.Kind = Startup }

// probeFor runs a worker for the given time.
func (s *startingServer) probeFor(t *testing.T, duration time.Duration, change probeChange) {
	t.Helper()
	s.began = time.Now()
	probe := &corev1.Probe{PeriodSeconds: 5, SuccessThreshold: 1, FailureThreshold: 3}
	probe.TCPSocket = &corev1.TCPSocketAction{}
	container := &corev1.Container{ReadinessProbe: probe, LivenessProbe: probe, StartupProbe: probe}
	p, target := &corev1.Pod{}, &ProbeTarget{Kind: Readiness, Container: container}
	if change != nil {
		change(p, target)
	}
	ctx, cancel := context.WithTimeout(t.Context(), duration+time.Millisecond)
	defer cancel()
	w := New(ctx, Options{
		Event: func(*corev1.Pod, Event) { s.events++ },
		Observe: func(_ *corev1.Pod, _ string, _ ProbeKind, r Result, _ time.Duration) {
			if r == Failure {
				s.observedFailures++
			}
		},
	}).newWorker(p, target, s)
	w.prober, w.proberErr = s, nil
	w.run(ctx)
}

func TestStartedServerIsFoundAtOnce(t *testing.T) {
	const probeTakes = 30 * time.Millisecond
	for name, change := range map[string]probeChange{
		"network": func(*corev1.Pod, *ProbeTarget) {}, "exec": asExec, "startup": asStartup,
		"started by the previous agent": func(_ *corev1.Pod, t *ProbeTarget) { t.Inherited = true },
	} {
		for start := 10 * time.Millisecond; start < 2*time.Minute; start = start * 13 / 10 {
			synctest.Test(t, func(t *testing.T) {
				server := startingServer{listensAt: start, failAfter: probeTakes}
				server.probeFor(t, 3*time.Minute, func(p *corev1.Pod, t *ProbeTarget) { change(p, t); t.Probe().FailureThreshold = 100 })
				require.GreaterOrEqual(t, server.passedAt, start, name)
				require.LessOrEqual(t, server.passedAt, start*11/10+6*probeTakes, name)
				require.Equal(t, int(start.Seconds()/5)+1, server.events, "%s: only the regular runs are reported", name)
			})
		}
	}
}

func TestRepetitionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := startingServer{listensAt: time.Hour}
		server.probeFor(t, 100*time.Second, nil)
		require.Equal(t, []float64{0, 0.02, 0.04}, server.runs[:3])
		require.Less(t, len(server.runs), 90)
		require.Equal(t, []float64{50, 55, 60, 65, 70, 75, 80, 85, 90, 95, 100}, server.runs[len(server.runs)-11:], "they end after ten periods")
	})
}

func TestRepetitionsSpareARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := startingServer{listensAt: time.Hour, rejects: true}
		server.probeFor(t, 20*time.Second, nil)
		require.Equal(t, []float64{0, 0.5, 1, 1.5, 2, 2.5, 3, 3.5, 5, 10, 15, 20}, server.runs)
		require.Equal(t, 5, server.observedFailures)
	})
}

func TestProbeTiming(t *testing.T) {
	const soon, never = 50 * time.Millisecond, time.Hour
	everyPeriod := []float64{0, 5, 10, 15}
	for name, tt := range map[string]struct {
		server    startingServer
		change    probeChange
		runs      []float64 // nil if there are too many to list
		published []string
		events    int
		cancelled int
	}{
		"listens at once": {runs: everyPeriod, published: []string{"0s passed"}},
		"listens soon": {
			server: startingServer{listensAt: soon},
			runs:   []float64{0, 0.02, 0.04, 0.06, 5.06, 10.06, 15.06}, published: []string{"60ms passed"}, events: 1,
		},
		"the failures of repetitions do not count": {server: startingServer{listensAt: never}, published: []string{"10s failed"}, events: 4},
		"nor do those of a startup probe": {
			server: startingServer{listensAt: never}, change: asStartup, published: []string{"15s failed"}, events: 4,
		},
		"a slow repetition does not delay the second period": {
			server: startingServer{listensAt: 5 * time.Second, failAfter: 3 * time.Second},
			runs:   []float64{0, 3.3, 5, 10, 15}, published: []string{"5s passed"}, events: 1, cancelled: 1,
		},
		"an exec probe pauses for five times its duration, and is not killed for a regular run": {
			server: startingServer{listensAt: 5 * time.Second, failAfter: 750 * time.Millisecond}, change: asExec,
			runs: []float64{0, 4.5, 5.25, 10, 15}, published: []string{"5.25s passed"}, events: 1,
		},
		"a regular run confirms an early pass, and the threshold applies from then on": {
			server: startingServer{listensAt: soon, sickFrom: 6 * time.Second, sickUntil: never}, change: asExec,
			runs: []float64{0, 0.02, 0.04, 0.06, 5, 10, 15}, published: []string{"60ms passed early", "5s passed"}, events: 3,
		},
		"or withdraws it, and the repetitions go on": {
			server: startingServer{listensAt: soon, sickFrom: time.Second, sickUntil: 6 * time.Second}, change: asExec,
			runs:      []float64{0, 0.02, 0.04, 0.06, 5, 5.5, 6.05, 10, 15},
			published: []string{"60ms passed early", "5s withdrawn", "6.05s passed early", "10s passed"}, events: 2,
		},
		"a startup probe is confirmed too, and then ends": {
			server: startingServer{listensAt: soon}, change: asStartup,
			runs: []float64{0, 0.02, 0.04, 0.06, 5}, published: []string{"60ms passed early", "5s passed"}, events: 1,
		},
		"an early pass neither shortens nor lengthens the time to start": {
			server: startingServer{listensAt: soon, sickFrom: time.Second, sickUntil: never}, change: asStartup,
			published: []string{"60ms passed early", "5s withdrawn", "15s failed"}, events: 4,
		},
		"a network probe passes early after its first period": {
			server: startingServer{listensAt: 6 * time.Second}, published: []string{"6.05s passed early", "10s passed"}, events: 2,
		},
		"a restarted agent withdraws a stored early pass": {
			server:    startingServer{listensAt: never},
			change:    func(p *corev1.Pod, t *ProbeTarget) { asStartup(p, t); t.PassedEarly, t.Inherited = true, true },
			published: []string{"0s withdrawn", "15s failed"}, events: 4,
		},
		"every pass of a provisional probe is early, and no failure counts": {
			server:    startingServer{sickFrom: 6 * time.Second, sickUntil: never},
			change:    func(_ *corev1.Pod, t *ProbeTarget) { t.Provisional, t.Probe().FailureThreshold = true, 1 },
			published: []string{"0s passed early", "10s withdrawn"},
		},
		"a provisional probe with a successThreshold never passes": {
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Provisional, t.Probe().SuccessThreshold = true, 2 }, runs: everyPeriod,
		},
		"initialDelaySeconds": {
			server: startingServer{listensAt: 3*time.Second + soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Probe().InitialDelaySeconds = 3 },
			runs:   []float64{3, 3.02, 3.04, 3.06, 8.06, 13.06}, published: []string{"3.06s passed"}, events: 1,
		},
		"successThreshold": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Probe().SuccessThreshold = 3 },
			runs:   []float64{0, 0.02, 0.04, 0.06, 5.06, 10.06, 15.06}, published: []string{"10.06s passed"}, events: 1,
		},
		"a period of one second": {
			server:    startingServer{listensAt: 1500 * time.Millisecond},
			change:    func(_ *corev1.Pod, t *ProbeTarget) { t.Probe().PeriodSeconds = 1 },
			published: []string{"1.61s passed early", "2s passed"}, events: 2,
		},
		"cluster pod": {
			server: startingServer{listensAt: soon},
			change: func(p *corev1.Pod, _ *ProbeTarget) {
				p.Annotations = map[string]string{pod.SourceAnnotation: pod.ClusterSource}
			},
			runs: everyPeriod, published: []string{"5s passed"}, events: 1,
		},
		"was ready before": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Known = Passed },
			runs:   everyPeriod, events: 1,
		},
		"liveness probe": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Kind = Liveness },
			runs:   everyPeriod, published: []string{"5s passed"}, events: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tt.server.probeFor(t, 17*time.Second, tt.change)
				if tt.runs != nil {
					require.InDeltaSlice(t, tt.runs, tt.server.runs, 1e-6)
					require.Len(t, tt.server.runs, len(tt.runs))
				}
				require.Equal(t, tt.published, tt.server.published)
				require.Equal(t, tt.events, tt.server.events)
				require.Equal(t, tt.events, tt.server.observedFailures)
				require.Equal(t, tt.cancelled, tt.server.cancelled)
			})
		})
	}
}
