package stream

import (
	"context"
	"io"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/host"
)

// Pings keep the runtime from closing an idle connection. But the runtime closes its socket as soon as a process has exited, while
// the kernel may still hold megabytes of output for a slow reader. A ping then resets the connection, which discards that output.
const (
	// pingPeriod is for a terminal, which reads at once, and for port forwarding, whose connection outlasts each transfer.
	pingPeriod = 5 * time.Second
	// idlePingDelay is how long any other session waits for output before each ping. No output can be queued then.
	idlePingDelay = time.Minute
)

// outputWait measures how long a session has been waiting for output. The time in which it waits for its reader does not count.
type outputWait struct {
	mu      sync.Mutex
	writers int
	since   time.Time
}

// pausedBy returns a writer during whose writes the session does not count as waiting.
func (o *outputWait) pausedBy(w io.Writer) io.Writer { return pausingWriter{w, o} }

func (o *outputWait) addWriters(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writers, o.since = o.writers+n, time.Now()
}

func (o *outputWait) duration() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writers > 0 {
		return 0
	}
	return time.Since(o.since)
}

// pingWhileIdle calls ping after each idlePingDelay of waiting, until ctx ends.
func (o *outputWait) pingWhileIdle(ctx context.Context, ping func()) {
	for delay := idlePingDelay; host.Sleep(ctx, delay); {
		if delay = idlePingDelay - o.duration(); delay <= 0 {
			ping()
			delay = idlePingDelay
		}
	}
}

type pausingWriter struct {
	w    io.Writer
	wait *outputWait
}

// Write implements io.Writer.
func (p pausingWriter) Write(b []byte) (int, error) {
	p.wait.addWriters(1)
	defer p.wait.addWriters(-1)
	return p.w.Write(b)
}
