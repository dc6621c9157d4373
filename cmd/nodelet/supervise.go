package main

import (
	"context"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/systemd"
)

// statusPeriod is how often the systemd status line is refreshed.
const statusPeriod = 2 * time.Second

// systemdStatus provides the state that is reported to systemd.
type systemdStatus struct {
	// stalled returns the name of a stuck main loop, or "".
	stalled func() (loop string, since time.Duration)
	// line returns the status line. It may block for a few seconds.
	line func(context.Context) string
}

// supervise calls run, which must call ready once, and sends systemd notifications until it returns. Watchdog pings
// continue during shutdown, for which systemd has a separate timeout.
func supervise(ctx context.Context, n *systemd.Notifier, s systemdStatus, run func(ready func()) error) error {
	running, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	return run(func() {
		n.Ready()
		wg.Go(func() { n.Watchdog(running, s.stalled) })
		wg.Go(func() { reportStatus(ctx, running, n, s.line) })
	})
}

// reportStatus updates the systemd status line periodically, and reports STOPPING when ctx is canceled.
func reportStatus(ctx, running context.Context, n *systemd.Notifier, line func(context.Context) string) {
	tick := time.NewTicker(statusPeriod)
	defer tick.Stop()
	for {
		// During shutdown the runtime call is canceled, so the line could wrongly report the runtime as unavailable.
		text := line(ctx)
		if ctx.Err() == nil {
			n.Status(text)
		}
		select {
		case <-ctx.Done():
			n.Stopping()
			n.Status("stopping; pods keep running")
			return
		case <-running.Done():
			return
		case <-tick.C:
		}
	}
}

// runStubAgent runs a stub in place of an agent that cannot read its state file. The stub stays up and reports the reason,
// because systemd would restart an exiting process forever.
func runStubAgent(ctx context.Context, n *systemd.Notifier, c config.Configuration, why error) error {
	s := systemdStatus{
		stalled: func() (string, time.Duration) { return "", 0 }, // it has no loop
		line:    func(context.Context) string { return "not managing pods: " + why.Error() },
	}
	return supervise(ctx, n, s, func(ready func()) error { return agent.ServeStartupError(ctx, c, shortVersion(), why, ready) })
}
