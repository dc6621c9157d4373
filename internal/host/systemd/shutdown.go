package systemd

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"k8s.io/klog/v2"
)

// DropInDir is where the file goes that makes logind wait longer.
const DropInDir = "/etc/systemd/logind.conf.d"

// Between tries to reach logind: it was there, or has never been seen.
const (
	retryLost   = time.Second
	retryAbsent = 30 * time.Second
)

// openTimeout is how long an agent may be held up that starts beside a logind that
// does not answer.
const openTimeout = 5 * time.Second

// ShutdownSignal is what logind says of the machine.
type ShutdownSignal struct {
	// Begins says that the machine goes down; else that it does not after all.
	Begins bool
	// Within is how long logind waits for those who hold a lock.
	Within time.Duration
}

// ShutdownOptions say what a Watcher needs of logind.
type ShutdownOptions struct {
	// Delay is how long logind is to wait.
	Delay time.Duration
	// DropInDir is where logind reads drop-ins; empty means DropInDir.
	DropInDir string
	// Report is told why there is no graceful shutdown, or too short a one, and nil
	// when all is well again. It is called when that changes.
	Report func(error)
}

// ShutdownWatcher follows logind. Open may be called once before Run, and by the same
// goroutine; Changes and Release are safe for concurrent use.
type ShutdownWatcher struct {
	o       ShutdownOptions
	changes chan ShutdownSignal // the newest one
	first   *link               // what Open has made for Run
	told    string              // what was reported last; belongs to Run

	mu    sync.Mutex // guards the fields below for a few lines at a time
	lock  *os.File   // nil when none is held
	going bool       // the machine goes down
}

// NewShutdownWatcher returns a Watcher that does nothing yet.
func NewShutdownWatcher(o ShutdownOptions) *ShutdownWatcher {
	if o.DropInDir == "" {
		o.DropInDir = DropInDir
	}
	return &ShutdownWatcher{o: o, changes: make(chan ShutdownSignal, 1)}
}

// Changes is where a shutdown is told of, and its end without one. Who is slow gets
// the newest only.
func (w *ShutdownWatcher) Changes() <-chan ShutdownSignal { return w.changes }

// Open looks once, and reports whether the machine is going down already: nothing
// should be started then. Run goes on from there.
func (w *ShutdownWatcher) Open(ctx context.Context) (now ShutdownSignal) {
	bound, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	l, err := w.connect(ctx, bound)
	if err != nil {
		return ShutdownSignal{} // Run tells
	}
	w.first = l
	return ShutdownSignal{Begins: l.preparing, Within: l.delay}
}

// Release lets the machine go down: all that it was to wait for is done. It does
// nothing when the shutdown was called off meanwhile.
func (w *ShutdownWatcher) Release() {
	w.mu.Lock()
	var lock *os.File
	if w.going {
		lock, w.lock = w.lock, nil
	}
	w.mu.Unlock()
	if lock != nil {
		klog.InfoS("The machine may go down")
		closeLock(lock)
	}
}

// Run follows logind until ctx ends.
func (w *ShutdownWatcher) Run(ctx context.Context) error {
	defer w.hold(nil)
	l, retry := w.first, retryAbsent
	for {
		var err error
		if l == nil {
			l, err = w.connect(ctx, ctx)
			if err == nil && l.preparing {
				w.tell(ShutdownSignal{Begins: true, Within: l.delay})
			}
		}
		if err == nil {
			retry = retryLost
			err = w.follow(ctx, l)
			l.close()
			l = nil
		}
		if ctx.Err() != nil {
			return nil
		}
		w.report(err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(retry):
		}
	}
}

// connect reaches logind and takes the lock. The connection lasts as long as life.
func (w *ShutdownWatcher) connect(life, ctx context.Context) (*link, error) {
	l, err := dial(life, ctx)
	if err != nil {
		return nil, err
	}
	// Signals are followed by now, so nothing is missed between this and the answer.
	lock, lockErr := l.inhibit(ctx)
	if err := l.look(ctx); err != nil {
		closeLock(lock)
		l.close()
		return nil, err
	}
	was := w.setGoing(l.preparing)
	switch {
	case lockErr == nil:
		w.hold(lock)
	case !l.preparing: // it gives none any more once it has begun
		l.close()
		return nil, lockErr
	}
	if was && !l.preparing {
		w.tell(ShutdownSignal{Within: l.delay}) // called off while nobody listened
	}
	return l, nil
}

// follow passes on what logind says until the connection ends, which is an error.
func (w *ShutdownWatcher) follow(ctx context.Context, l *link) error {
	w.report(w.raise(ctx, l))
	for {
		select {
		case <-ctx.Done():
			return nil
		case s, open := <-l.signals:
			if !open {
				return errors.New("the connection to the system bus is lost")
			}
			begins, ok := prepares(s)
			if !ok {
				continue
			}
			klog.InfoS("systemd-logind tells of a shutdown", "begins", begins)
			w.setGoing(begins)
			if !begins {
				lock, err := l.inhibit(ctx)
				if err != nil {
					w.tell(ShutdownSignal{Within: l.delay})
					return err
				}
				w.hold(lock)
			}
			w.tell(ShutdownSignal{Begins: begins, Within: l.delay})
		}
	}
}

// tell puts the newest signal where it is looked for.
func (w *ShutdownWatcher) tell(s ShutdownSignal) {
	select {
	case <-w.changes:
	default:
	}
	w.changes <- s // only Run puts something there
}

func (w *ShutdownWatcher) report(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if text != w.told {
		w.told = text
		w.o.Report(err)
	}
}

func (w *ShutdownWatcher) setGoing(going bool) (was bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	was, w.going = w.going, going
	return was
}

// hold keeps a lock instead of the one before.
func (w *ShutdownWatcher) hold(lock *os.File) {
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
		klog.ErrorS(err, "Cannot let go of the lock that delays a shutdown")
	}
}
