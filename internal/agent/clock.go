package agent

import (
	"context"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// watchClock updates schedules and stored times after each step of the wall clock, which Go's timers do not notice.
func (l *syncLoop) watchClock(ctx context.Context) error {
	last := l.Now()
	err := node.WatchClockSteps(ctx, func() {
		_ = l.call(ctx, func() error { // fails only at shutdown
			now := l.Now()
			if step := last.Stepped(now); step.Abs() > pod.MinClockStep {
				klog.InfoS("The wall clock was stepped", "step", step.Round(pod.MinClockStep))
				last = now
				l.workers.Resync()
			}
			l.Handle(podmanager.Tick{DiskErr: l.store.Check()})
			return nil
		})
	})
	if err != nil {
		klog.ErrorS(err, "Cannot watch the wall clock; CronJobs notice a clock step only at the next periodic check")
	}
	return nil
}
