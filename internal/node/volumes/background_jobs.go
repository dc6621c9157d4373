package volumes

import (
	"context"
	"errors"
	"sync"
	"time"
)

// jobWaitTimeout is how long a caller waits for a job. It exceeds the wait for a CSI driver, whose message is more specific.
const jobWaitTimeout = 20 * time.Second

// ErrPending means that an operation on a network or CSI volume continues in the background.
var ErrPending = errors.New("the volume's file system or driver has not answered yet")

// backgroundJobs runs operations that may block in the kernel for as long as a file server is unreachable. No signal or
// context interrupts them, so they must not run on a pod worker or on the sync loop.
type backgroundJobs struct {
	mu    sync.Mutex
	byKey map[string]*job
}

type job struct {
	started time.Time
	done    chan struct{}
	err     error
}

// run starts fn and waits for the result. It reuses a job with the same key that is running or has an unreported
// failure. It returns ErrPending if ctx is done or jobWaitTimeout passes first.
func (js *backgroundJobs) run(ctx context.Context, key string, fn func() error) error {
	j := js.start(key, fn)
	ctx, cancel := context.WithTimeout(ctx, jobWaitTimeout)
	defer cancel()
	select {
	case <-j.done:
	case <-ctx.Done():
	}
	if !j.finished() {
		return ErrPending
	}
	js.forget(key, j)
	return j.err
}

func (js *backgroundJobs) start(key string, fn func() error) *job {
	js.mu.Lock()
	defer js.mu.Unlock()
	if j := js.byKey[key]; j != nil {
		return j
	}
	if js.byKey == nil {
		js.byKey = map[string]*job{}
	}
	j := &job{started: time.Now(), done: make(chan struct{})}
	js.byKey[key] = j
	go func() {
		if j.err = fn(); j.err == nil {
			js.forget(key, j)
		}
		close(j.done)
	}()
	return j
}

func (js *backgroundJobs) forget(key string, j *job) {
	js.mu.Lock()
	defer js.mu.Unlock()
	if js.byKey[key] == j {
		delete(js.byKey, key)
	}
}

// running reports whether a job with the key has not finished.
func (js *backgroundJobs) running(key string) bool {
	js.mu.Lock()
	defer js.mu.Unlock()
	j := js.byKey[key]
	return j != nil && !j.finished()
}

func (j *job) finished() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}
