package agent

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const gibi = 1 << 30

// fakeStats is a pressure.StatsSource whose readings the test sets.
type fakeStats struct {
	mu           sync.Mutex // guards the fields below
	readings     func() eviction.Readings
	memory       eviction.Readings
	pods         map[string]eviction.Pod // by name; the pod itself is filled in
	measureHangs atomic.Bool             // simulates volumes with so many files that measuring them never finishes
}

func (g *fakeStats) Readings(context.Context) eviction.Readings {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.readings()
}

func (g *fakeStats) Memory(context.Context) eviction.Readings {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.memory
}

func (g *fakeStats) HasSeparateImageFS(context.Context) bool { return false }

func (g *fakeStats) Measure(ctx context.Context, pods []*corev1.Pod, s eviction.Signal) []eviction.Pod {
	if g.measureHangs.Load() && (s == "" || s.IsDiskPressure()) {
		<-ctx.Done()
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []eviction.Pod
	for _, p := range pods {
		m := g.pods[p.Name]
		m.Pod = p
		out = append(out, m)
	}
	return out
}

// setAvailable sets the available amount of a signal, out of a capacity of 10Gi.
func (g *fakeStats) setAvailable(s eviction.Signal, n int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.readings = func() eviction.Readings {
		return eviction.Readings{s: {Available: n, Capacity: 10 * gibi}}
	}
	g.memory = g.readings()
}

func (g *fakeStats) setUsage(name string, m eviction.Pod) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pods[name] = m
}

// withPressure is withAgent with a fake stats source for node pressure.
func withPressure(t *testing.T, test func(s *testAgent, g *fakeStats)) {
	t.Helper()
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		g := &fakeStats{readings: func() eviction.Readings { return nil }, pods: map[string]eviction.Pod{}}
		s.statsSource = g
		s.restart()
		test(s, g)
	})
}
