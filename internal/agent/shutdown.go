package agent

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/systemd"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// shutdownWatcher reports a machine shutdown and delays it until Release.
type shutdownWatcher interface {
	Open(ctx context.Context) systemd.ShutdownSignal
	Run(ctx context.Context) error
	Changes() <-chan systemd.ShutdownSignal
	Release()
}

// newShutdownWatcher returns a logind watcher, or nil if graceful shutdown is disabled.
func newShutdownWatcher(c config.Configuration, e *events.Log) shutdownWatcher {
	levels := c.ShutdownGroups()
	if len(levels) == 0 {
		return nil
	}
	// A missing or insufficient delay causes an event only if graceful shutdown was configured explicitly.
	explicit := c.ShutdownGracePeriod != nil || len(c.ShutdownGracePeriodByPodPriority) > 0
	return systemd.NewShutdownWatcher(systemd.ShutdownOptions{Delay: config.ShutdownDelay(levels), Report: func(err error) {
		switch {
		case err == nil:
			klog.InfoS("Graceful node shutdown is enabled")
		case explicit:
			e.Node(corev1.EventTypeWarning, "GracefulShutdownUnavailable", "Graceful node shutdown may not work: "+err.Error())
		default:
			klog.InfoS("Graceful node shutdown may not work", "err", err)
		}
	}})
}

// shutdownHandler converts shutdown signals to pod manager events. It runs on the sync loop. All fields except
// Watcher are required.
type shutdownHandler struct {
	Watcher                shutdownWatcher // nil if graceful shutdown is disabled
	GracePeriodsByPriority []config.ShutdownGroup
	Store                  *store.Store
	Events                 *events.Log
	Metrics                *metrics.Metrics
	Health                 *introspection.Health
}

// Changes returns the channel of shutdown signals.
func (h shutdownHandler) Changes() <-chan systemd.ShutdownSignal {
	if h.Watcher == nil {
		return nil
	}
	return h.Watcher.Changes()
}

// Open restores the metrics of the last shutdown. It returns an event if a shutdown is already in progress, else nil.
func (h shutdownHandler) Open(ctx context.Context) podmanager.Event {
	if times, err := shutdownTimesKey.Load(h.Store); err != nil {
		klog.ErrorS(err, "Cannot restore the metrics of the last node shutdown")
	} else {
		h.Metrics.Shutdown(times.Start, times.End)
	}
	if h.Watcher == nil {
		return nil
	}
	return h.Changed(h.Watcher.Open(ctx), false)
}

// Changed returns the event for a signal, or nil. suspended is true if pods are already suspended for a shutdown.
func (h shutdownHandler) Changed(s systemd.ShutdownSignal, suspended bool) podmanager.Event {
	if s.Active == suspended {
		return nil
	}
	h.Health.SetShuttingDown(s.Active)
	if !s.Active {
		h.Events.Node(corev1.EventTypeNormal, "ShutdownCancelled", "Shutdown of the machine was cancelled; resuming pods")
		h.saveTimes(shutdownTimes{})
		return podmanager.ShutdownCancelled{}
	}
	h.Events.Node(corev1.EventTypeWarning, podmanager.ReasonShutdown, "Node is shutting down; stopping pods")
	h.saveTimes(shutdownTimes{Start: time.Now()})
	return podmanager.Shutdown{PriorityGroups: priorityGroups(h.GracePeriodsByPriority, s.MaxDelay)}
}

// PodsStopped lets the shutdown proceed after the pods have stopped or timed out.
func (h shutdownHandler) PodsStopped(remaining []types.NamespacedName) {
	times, err := shutdownTimesKey.Load(h.Store)
	if err != nil {
		klog.ErrorS(err, "Cannot load the start time of the node shutdown")
	}
	times.End = time.Now()
	h.saveTimes(times)
	klog.InfoS("Stopped pods for the node shutdown", "took", times.End.Sub(times.Start).Round(time.Millisecond), "remaining", remaining)
	h.Watcher.Release()
}

// priorityGroups returns the grace period of each priority group, scaled down proportionally if logind allows less than
// their total. Otherwise the highest-priority pods, which stop last, would get no time.
func priorityGroups(configured []config.ShutdownGroup, maxDelay time.Duration) []podmanager.PriorityGroup {
	total := config.ShutdownDelay(configured) - pod.ShutdownSlack
	levels := make([]podmanager.PriorityGroup, 0, len(configured))
	for _, l := range configured {
		grace := l.Grace
		if allowed := maxDelay - pod.ShutdownSlack; maxDelay > 0 && allowed < total {
			scaled := float64(grace) * float64(allowed) / float64(total)
			grace = max(time.Duration(scaled).Truncate(time.Second), time.Second)
		}
		levels = append(levels, podmanager.PriorityGroup{Below: l.Below, Grace: grace})
	}
	return levels
}

// shutdownTimesKey is the store key for the shutdownTimes, which are exported as metrics after the reboot.
const shutdownTimesKey store.Value[shutdownTimes] = "shutdown"

// shutdownTimes records when pod termination for a shutdown started and finished.
type shutdownTimes struct {
	Start time.Time `json:"start,omitzero"`
	End   time.Time `json:"end,omitzero"`
}

func (h shutdownHandler) saveTimes(t shutdownTimes) {
	h.Metrics.Shutdown(t.Start, t.End)
	if err := shutdownTimesKey.Save(h.Store, t); err != nil {
		klog.ErrorS(err, "Cannot store the times of the node shutdown")
	}
}
