package systemd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

// logindDropInDir is the default directory for the drop-in that raises logind's delay.
const logindDropInDir = "/etc/systemd/logind.conf.d"

// Retry intervals after a lost connection, and while logind has never been reachable.
const (
	retryLost   = time.Second
	retryAbsent = 30 * time.Second
)

// openTimeout limits how long an unresponsive logind delays the agent's startup.
const openTimeout = 5 * time.Second

// ShutdownSignal reports the start or the cancellation of a shutdown.
type ShutdownSignal struct {
	// Active is true for a start and false for a cancellation.
	Active bool
	// MaxDelay is how long logind waits for inhibitor locks.
	MaxDelay time.Duration
}

// ShutdownOptions configures a ShutdownWatcher.
type ShutdownOptions struct {
	// Delay is the required inhibitor delay.
	Delay time.Duration
	// DropInDir overrides logind's drop-in directory.
	DropInDir string
	// Report is called on each change of state: with an error if the delay is unavailable or too short, and with nil after recovery.
	Report func(error)
}

// ShutdownWatcher reports and delays shutdowns through logind. Open may be called once before Run, by the same
// goroutine; Changes and Release are safe for concurrent use.
type ShutdownWatcher struct {
	o            ShutdownOptions
	changes      chan ShutdownSignal // holds the latest signal
	initial      *logindConn         // passed from Open to Run
	lastReported string              // last reported error; owned by Run

	mu           sync.Mutex // guards the fields below
	lock         *os.File   // nil when none is held
	shuttingDown bool       // a shutdown is in progress
}

// NewShutdownWatcher returns a watcher that is not yet connected.
func NewShutdownWatcher(o ShutdownOptions) *ShutdownWatcher {
	o.DropInDir = cmp.Or(o.DropInDir, logindDropInDir)
	return &ShutdownWatcher{o: o, changes: make(chan ShutdownSignal, 1)}
}

// Changes delivers the starts and cancellations of shutdowns. A slow receiver gets only the latest.
func (w *ShutdownWatcher) Changes() <-chan ShutdownSignal { return w.changes }

// Open tries to connect and reports whether a shutdown is already in progress, in which case nothing should be
// started. Run reuses the connection.
func (w *ShutdownWatcher) Open(ctx context.Context) (now ShutdownSignal) {
	callCtx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	l, err := w.connect(ctx, callCtx)
	if err != nil {
		return ShutdownSignal{} // Run retries and reports the error
	}
	w.initial = l
	return ShutdownSignal{Active: l.preparing, MaxDelay: l.delay}
}

// Release releases the lock so that the shutdown proceeds. It does nothing if the shutdown was cancelled.
func (w *ShutdownWatcher) Release() {
	w.mu.Lock()
	var lock *os.File
	if w.shuttingDown {
		lock, w.lock = w.lock, nil
	}
	w.mu.Unlock()
	if lock != nil {
		klog.InfoS("Releasing the shutdown inhibitor lock")
		closeLock(lock)
	}
}

// Run watches logind, reconnecting as needed, until ctx is done.
func (w *ShutdownWatcher) Run(ctx context.Context) error {
	defer w.setLock(nil)
	l, retry := w.initial, retryAbsent
	for {
		var err error
		if l == nil {
			l, err = w.connect(ctx, ctx)
			if err == nil && l.preparing {
				w.publish(ShutdownSignal{Active: true, MaxDelay: l.delay})
			}
		}
		if err == nil {
			retry = retryLost
			err = w.forwardSignals(ctx, l)
			l.close()
			l = nil
		}
		if ctx.Err() != nil {
			return nil
		}
		w.report(err)
		if !host.Sleep(ctx, retry) {
			return nil
		}
	}
}

// connect connects to logind and takes the lock. The connection closes when connCtx is done.
func (w *ShutdownWatcher) connect(connCtx, ctx context.Context) (*logindConn, error) {
	l, err := dialLogind(connCtx, ctx)
	if err != nil {
		return nil, err
	}
	// The subscription is already active, so no signal is missed during these calls.
	lock, lockErr := l.inhibit(ctx)
	if err := l.refresh(ctx); err != nil {
		closeLock(lock)
		l.close()
		return nil, err
	}
	was := w.setShuttingDown(l.preparing)
	switch {
	case lockErr == nil:
		w.setLock(lock)
	case !l.preparing: // logind refuses locks during a shutdown
		l.close()
		return nil, lockErr
	}
	if was && !l.preparing {
		w.publish(ShutdownSignal{MaxDelay: l.delay}) // cancelled while disconnected
	}
	return l, nil
}

// forwardSignals forwards logind's signals until ctx is done. It fails if the connection is lost.
func (w *ShutdownWatcher) forwardSignals(ctx context.Context, l *logindConn) error {
	w.report(w.raiseDelay(ctx, l))
	for {
		select {
		case <-ctx.Done():
			return nil
		case s, open := <-l.signals:
			if !open {
				return errors.New("the connection to the system bus is lost")
			}
			begins, ok := parsePrepareForShutdown(s)
			if !ok {
				continue
			}
			klog.InfoS("Received PrepareForShutdown from systemd-logind", "begins", begins)
			w.setShuttingDown(begins)
			if !begins {
				lock, err := l.inhibit(ctx)
				if err != nil {
					w.publish(ShutdownSignal{MaxDelay: l.delay})
					return err
				}
				w.setLock(lock)
			}
			w.publish(ShutdownSignal{Active: begins, MaxDelay: l.delay})
		}
	}
}

// publish replaces the pending signal.
func (w *ShutdownWatcher) publish(s ShutdownSignal) {
	select {
	case <-w.changes:
	default:
	}
	w.changes <- s // does not block: Run is the only sender
}

func (w *ShutdownWatcher) report(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if text != w.lastReported {
		w.lastReported = text
		w.o.Report(err)
	}
}

func (w *ShutdownWatcher) setShuttingDown(shuttingDown bool) (was bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	was, w.shuttingDown = w.shuttingDown, shuttingDown
	return was
}

// setLock replaces the held lock.
func (w *ShutdownWatcher) setLock(lock *os.File) {
	w.mu.Lock()
	old := w.lock
	w.lock = lock
	w.mu.Unlock()
	closeLock(old)
}

func closeLock(lock *os.File) {
	if lock == nil {
		return
	}
	if err := lock.Close(); err != nil {
		klog.ErrorS(err, "Cannot release the shutdown inhibitor lock")
	}
}
