package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// LogindDropIn is the name of the file that raises logind's delay. systemd reads drop-ins in the order of their names, and the last
// value wins. Digits sort before letters, so a numbered file would lose to unattended-upgrades-logind-maxdelay.conf.
const LogindDropIn = "zz-nodelet.conf"

// logind reloads asynchronously, so the new delay is polled.
const (
	reloadTries = 25
	reloadPause = 200 * time.Millisecond
)

var errDelayUnchanged = errors.New("the drop-in had no effect")

// raiseDelay increases logind's delay to the required one. After an error, the watcher still works with the shorter delay.
func (w *ShutdownWatcher) raiseDelay(ctx context.Context, l *logindConn) error {
	if l.preparing || l.delay >= w.o.Delay {
		return nil
	}
	before := l.delay
	path := filepath.Join(w.o.DropInDir, LogindDropIn)
	err := writeDropIn(path, w.o.Delay)
	if err == nil {
		err = l.reload(ctx)
	}
	for range reloadTries {
		if err != nil || l.delay >= w.o.Delay {
			break
		}
		if !host.Sleep(ctx, reloadPause) {
			return nil
		}
		err = l.refresh(ctx)
	}
	if err == nil && l.delay < w.o.Delay {
		err = errDelayUnchanged
	}
	if err != nil {
		return fmt.Errorf("cannot raise systemd-logind's shutdown delay to %s from %s: %w; run nodelet check",
			w.o.Delay, l.delay, err)
	}
	klog.InfoS("Raised systemd-logind's shutdown delay", "before", before, "now", l.delay, "file", path)
	return nil
}

func writeDropIn(path string, delay time.Duration) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("cannot create the drop-in directory: %w", err)
	}
	seconds := int64((delay + time.Second - 1) / time.Second)
	text := fmt.Sprintf("# Written by nodelet: its pods need this time to terminate (shutdownGracePeriod).\n[Login]\nInhibitDelayMaxSec=%d\n",
		seconds)
	if err := atomicfile.Replace(path, []byte(text), 0o644); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
