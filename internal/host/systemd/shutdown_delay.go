package systemd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// dropIn is the name of our file: behind those of others, which have less to say
// then. It only ever asks for more than they do.
const dropIn = "99-nodelet.conf"

// After a reload logind shows the new delay when it has read its files.
const (
	reloadTries = 25
	reloadPause = 200 * time.Millisecond
)

// raise makes logind wait as long as is needed. An error says that it does not; all
// else works.
func (w *ShutdownWatcher) raise(ctx context.Context, l *link) error {
	if l.delay >= w.o.Delay || l.preparing {
		return nil
	}
	before := l.delay
	path := filepath.Join(w.o.DropInDir, dropIn)
	err := writeDropIn(path, w.o.Delay)
	if err == nil {
		err = l.reload(ctx)
	}
	for range reloadTries {
		if err != nil || l.delay >= w.o.Delay {
			break
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(reloadPause):
		}
		err = l.look(ctx)
	}
	if err == nil && l.delay < w.o.Delay {
		err = errTooShort
	}
	if err != nil {
		return fmt.Errorf("cannot make systemd-logind wait for %s, it waits for %s: %w; set InhibitDelayMaxSec in logind.conf",
			w.o.Delay, l.delay, err)
	}
	klog.InfoS("systemd-logind waits longer for a shutdown", "before", before, "now", l.delay, "file", path)
	return nil
}

func writeDropIn(path string, delay time.Duration) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("cannot make the directory of drop-ins: %w", err)
	}
	seconds := int64((delay + time.Second - 1) / time.Second)
	text := fmt.Sprintf("# Written by nodelet: its pods need this time to end in (shutdownGracePeriod).\n[Login]\nInhibitDelayMaxSec=%d\n",
		seconds)
	if err := atomicfile.Replace(path, []byte(text), 0o644); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
