package systemd

import (
	"context"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"k8s.io/klog/v2"
)

// Watchdog pings systemd's watchdog, if it is enabled, until ctx is done. It pings three times per interval to tolerate
// a lost message.
//
// stalled returns the name of a stuck loop and how long it has been stuck, or "" if all are healthy. It must not block.
// Pings stop while a loop is stuck, so that systemd restarts the daemon.
func (n *Notifier) Watchdog(ctx context.Context, stalled func() (loop string, since time.Duration)) {
	if n.watchdog <= 0 {
		return
	}
	tick := time.NewTicker(max(n.watchdog/3, time.Millisecond))
	defer tick.Stop()
	lastReported := ""
	for {
		loop, since := stalled()
		switch {
		case loop == "" && lastReported != "":
			klog.InfoS("A main loop has recovered; notifying the watchdog again", "loop", lastReported)
			fallthrough
		case loop == "":
			n.send(daemon.SdNotifyWatchdog)
		case loop != lastReported:
			klog.ErrorS(nil, "A main loop is stuck; withholding watchdog pings so that systemd restarts the agent",
				"loop", loop, "since", since.Round(time.Second), "watchdog", n.watchdog)
		}
		lastReported = loop
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
