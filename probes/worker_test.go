package probes

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// startingServer stands in for the prober of a program that starts to answer at a given time, and records what the worker does.
type startingServer struct {
	began     time.Time
	listensAt time.Duration
	// failAfter is how long a failed run takes.
	failAfter time.Duration

	runs      []float64 // in seconds since began
	published []string
	events    int
	// observedFailures counts the failures in the metrics.
	observedFailures int
}

func (s *startingServer) probe(ctx context.Context) (r Result, output string, err error) {
	at := time.Since(s.began)
	s.runs = append(s.runs, at.Seconds())
	if at >= s.listensAt {
		return Success, "", nil
	}
	sleepUntil(ctx, time.Now().Add(s.failAfter))
	return Failure, "connection refused", nil
}

func (s *startingServer) PutProbeResults(results ProbeResults) {
	s.published = append(s.published, fmt.Sprint(time.Since(s.began), " ", max(results.Readiness, results.Liveness)))
}

// probeFor runs a worker for 17 seconds, with a period of five.
func (s *startingServer) probeFor(t *testing.T, change func(*corev1.Pod, *ProbeTarget)) {
	t.Helper()
	s.began = time.Now()
	probe := &corev1.Probe{PeriodSeconds: 5, SuccessThreshold: 1, FailureThreshold: 3}
	probe.TCPSocket = &corev1.TCPSocketAction{}
	p, target := &corev1.Pod{}, &ProbeTarget{Kind: Readiness, Container: &corev1.Container{ReadinessProbe: probe, LivenessProbe: probe}}
	if change != nil {
		change(p, target)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 17*time.Second+time.Millisecond)
	defer cancel()
	w := New(ctx, Options{
		Event: func(*corev1.Pod, Event) { s.events++ },
		Observe: func(_ *corev1.Pod, _ string, _ ProbeKind, r Result, _ time.Duration) {
			if !r.passes() {
				s.observedFailures++
			}
		},
	}).newWorker(p, target, s)
	w.prober, w.proberErr = s, nil
	w.run(ctx)
}

func TestFirstReadinessProbeIsRepeated(t *testing.T) {
	const soon, never = 1500 * time.Millisecond, time.Hour
	everyPeriod := []float64{0, 5, 10, 15}
	for name, tt := range map[string]struct {
		server    startingServer
		change    func(*corev1.Pod, *ProbeTarget)
		runs      []float64
		published []string
		events    int
	}{
		"listens at once": {runs: everyPeriod, published: []string{"0s passed"}},
		"listens soon": {
			server: startingServer{listensAt: soon},
			runs:   []float64{0, 1, 2, 7, 12, 17}, published: []string{"2s passed"}, events: 1,
		},
		"only in the first period, and the failures do not count": {
			server: startingServer{listensAt: never},
			runs:   []float64{0, 1, 2, 3, 4, 5, 10, 15}, published: []string{"10s failed"}, events: 4,
		},
		"a slow repetition does not delay the second period": {
			server: startingServer{listensAt: 5 * time.Second, failAfter: 3 * time.Second},
			runs:   []float64{0, 4, 5, 10, 15}, published: []string{"5s passed"}, events: 1,
		},
		"initialDelaySeconds": {
			server: startingServer{listensAt: 4 * time.Second},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Probe().InitialDelaySeconds = 3 },
			runs:   []float64{3, 4, 9, 14}, published: []string{"4s passed"}, events: 1,
		},
		"successThreshold": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Probe().SuccessThreshold = 3 },
			runs:   []float64{0, 1, 2, 7, 12, 17}, published: []string{"12s passed"}, events: 1,
		},
		"a period of one second": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Probe().PeriodSeconds = 1 },
			runs:   []float64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17}, published: []string{"2s passed"}, events: 2,
		},
		"exec probe": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) {
				t.Probe().ProbeHandler = corev1.ProbeHandler{Exec: &corev1.ExecAction{}}
			},
			runs: everyPeriod, published: []string{"5s passed"}, events: 1,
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
		"started by the previous agent": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Inherited = true },
			runs:   everyPeriod, published: []string{"5s passed"}, events: 1,
		},
		"liveness probe": {
			server: startingServer{listensAt: soon},
			change: func(_ *corev1.Pod, t *ProbeTarget) { t.Kind = Liveness },
			runs:   everyPeriod, published: []string{"5s passed"}, events: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tt.server.probeFor(t, tt.change)
				require.Equal(t, tt.runs, tt.server.runs)
				require.Equal(t, tt.published, tt.server.published)
				require.Equal(t, tt.events, tt.server.events)
				require.Equal(t, tt.events, tt.server.observedFailures)
			})
		})
	}
}
