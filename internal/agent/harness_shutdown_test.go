package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/systemd"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// fakeLogind is a shutdownWatcher that the test controls.
type fakeLogind struct {
	current  systemd.ShutdownSignal // returned by Open
	changes  chan systemd.ShutdownSignal
	released atomic.Int32
}

func newFakeLogind() *fakeLogind { return &fakeLogind{changes: make(chan systemd.ShutdownSignal, 1)} }

func (f *fakeLogind) Open(context.Context) systemd.ShutdownSignal { return f.current }
func (f *fakeLogind) Changes() <-chan systemd.ShutdownSignal      { return f.changes }
func (f *fakeLogind) Release()                                    { f.released.Add(1) }
func (f *fakeLogind) Run(ctx context.Context) error               { <-ctx.Done(); return nil }

// beginShutdown signals a node shutdown.
func (f *fakeLogind) beginShutdown(maxDelay time.Duration) {
	f.current = systemd.ShutdownSignal{Active: true, MaxDelay: maxDelay}
	f.changes <- f.current
}

func (f *fakeLogind) cancelShutdown() {
	f.current = systemd.ShutdownSignal{}
	f.changes <- f.current
}

func withShutdown(t *testing.T, prepare func(c *config.Configuration), test func(s *testAgent, logind *fakeLogind)) {
	t.Helper()
	withShutdownAndSource(t, "file", prepare, test)
}

func withShutdownAndSource(t *testing.T, source string, prepare func(c *config.Configuration), test func(s *testAgent, logind *fakeLogind)) {
	t.Helper()
	withAgent(t, fakecri.Options{}, []string{source}, func(s *testAgent) {
		s.stop()
		s.logind = newFakeLogind()
		prepare(&s.cfg)
		s.start()
		test(s, s.logind)
	})
}

func shutdownGracePeriods(total, critical time.Duration) func(*config.Configuration) {
	return func(c *config.Configuration) {
		c.ShutdownGracePeriod, c.ShutdownGracePeriodCriticalPods = &metav1.Duration{Duration: total}, &metav1.Duration{Duration: critical}
	}
}

// shutdownTimes returns the start and end time of the last shutdown from the metrics.
func (s *testAgent) shutdownTimes() (began, ended float64) {
	all := s.scrape()
	return all["kubelet_graceful_shutdown_start_time_seconds"], all["kubelet_graceful_shutdown_end_time_seconds"]
}

// levelsAt builds shutdown levels from pairs of priority and grace seconds.
func levelsAt(pairs ...int32) (levels []config.ShutdownPriority) {
	for i := 0; i < len(pairs); i += 2 {
		levels = append(levels, config.ShutdownPriority{Priority: pairs[i], ShutdownGracePeriodSeconds: pairs[i+1]})
	}
	return levels
}
