package pullprogress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/distribution/reference"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

// LookEvery is the time between two looks while a pull runs.
const LookEvery = 2 * time.Second

// lookTimeout bounds one look, so that a runtime that hangs costs one.
const lookTimeout = 10 * time.Second

// ErrUnsupported is what Connect returns when nobody can tell the progress of
// pulls, now or later.
var ErrUnsupported = errors.New("the runtime does not show how far its pulls are")

// Source looks into the store of a runtime.
type Source interface {
	// Look returns how far pulls are, by the name of the image. since is when
	// each began.
	Look(ctx context.Context, since map[string]time.Time) (map[string]Sample, error)
	Close() error
}

// Tell is told of a pull: its kind and the message.
type Tell func(kind Kind, message string)

// Watcher looks at pulls while they run, and does nothing otherwise. Its methods
// are safe for concurrent use; the mutex guards the fields for a few lines.
type Watcher struct {
	connect func(context.Context) (Source, error)
	wake    chan struct{} // one token: a pull began

	mu      sync.Mutex
	pulls   map[string]*flying
	waiters map[string]map[*follower]bool
}

// flying is a pull that has its turn. Run owns the course.
type flying struct {
	began   time.Time
	flights int
	stalled []func() // to be called when nothing has arrived for a while
	course  Course
}

type follower struct {
	image string // as its author wrote it
	tell  Tell
}

// New returns a Watcher. connect is called when a pull has run for a while, and
// may be nil when nobody can tell.
func New(connect func(context.Context) (Source, error)) *Watcher {
	return &Watcher{connect: connect, wake: make(chan struct{}, 1), pulls: map[string]*flying{}, waiters: map[string]map[*follower]bool{}}
}

// Begin says that the runtime pulls an image from now on, until end is called. When
// nothing has arrived for StallAfter, stalled is called, once.
func (w *Watcher) Begin(image string, stalled func()) (end func()) {
	name := fullName(image)
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.pulls[name]
	if f == nil {
		now := time.Now()
		f = &flying{began: now, course: Begin(now)}
		w.pulls[name] = f
	}
	f.flights++
	f.stalled = append(f.stalled, stalled)
	host.Notify(w.wake)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if f.flights--; f.flights == 0 {
			delete(w.pulls, name)
		}
	}
}

// Await has tell told of the pull of an image until end is called.
func (w *Watcher) Await(image string, tell Tell) (end func()) {
	name, own := fullName(image), &follower{image, tell}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiters[name] == nil {
		w.waiters[name] = map[*follower]bool{}
	}
	w.waiters[name][own] = true
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiters[name], own)
		if len(w.waiters[name]) == 0 {
			delete(w.waiters, name)
		}
	}
}

// Samples returns how far the pulls are, by image, as far as it is known.
func (w *Watcher) Samples() map[string]Sample {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]Sample{}
	for name, f := range w.pulls {
		if f.course.Seen.TotalBytes > 0 {
			out[name] = f.course.Seen
		}
	}
	return out
}

// Waiting returns what a container says that waits for an image; empty when
// nothing is known.
func (w *Watcher) Waiting(image string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if f := w.pulls[fullName(image)]; f != nil {
		return f.course.Waiting()
	}
	return ""
}

// Run works until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.wake:
		}
		if w.connect == nil {
			continue
		}
		if err := w.follow(ctx); err != nil {
			if errors.Is(err, ErrUnsupported) {
				klog.V(2).InfoS("The progress of pulls is not told", "err", err)
				<-ctx.Done()
				return nil
			}
			klog.V(2).InfoS("Cannot see how far the pulls are", "err", err)
		}
	}
}

// follow looks until no pull runs any more. A pull that is over before the first
// look costs nothing.
func (w *Watcher) follow(ctx context.Context) (err error) {
	var source Source
	defer func() {
		if source != nil {
			err = errors.Join(err, source.Close())
		}
	}()
	ticker := time.NewTicker(LookEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		since := w.since()
		if len(since) == 0 {
			return nil
		}
		switch samples, err := w.look(ctx, &source, since); {
		case errors.Is(err, ErrUnsupported):
			return err
		case err != nil: // it is absent; the pulls are going to fail, too
			klog.V(2).InfoS("Cannot see how far the pulls are", "err", err)
		default:
			w.take(samples, time.Now())
		}
	}
}

// look connects to the source first, unless there is one.
func (w *Watcher) look(ctx context.Context, source *Source, since map[string]time.Time) (map[string]Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	if *source == nil {
		connected, err := w.connect(ctx)
		if err != nil {
			return nil, err
		}
		*source = connected
	}
	return (*source).Look(ctx, since)
}

func (w *Watcher) since() map[string]time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]time.Time{}
	for name, f := range w.pulls {
		out[name] = f.began
	}
	return out
}

// told is a notice and who is to hear of it.
type told struct {
	waiter *follower
	notice Notice
	name   string
}

// take brings the courses up to date and tells those who wait.
func (w *Watcher) take(samples map[string]Sample, now time.Time) {
	for _, t := range w.advance(samples, now) {
		text := fmt.Sprintf("Pulling image %q: %s", t.waiter.image, t.notice.Text)
		if t.notice.Kind == Stalled {
			text += fmt.Sprintf("; check the network, and the registry %s", registryOf(t.name))
		}
		t.waiter.tell(t.notice.Kind, text)
	}
}

func (w *Watcher) advance(samples map[string]Sample, now time.Time) (out []told) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, f := range w.pulls {
		var notices []Notice
		f.course, notices = f.course.Next(samples[name], now)
		if f.course.stalled {
			for _, tell := range f.stalled {
				tell()
			}
			f.stalled = nil
		}
		for _, n := range notices {
			for own := range maps.Keys(w.waiters[name]) {
				out = append(out, told{own, n, name})
			}
		}
	}
	return out
}

// fullName completes a name as the runtime does.
func fullName(name string) string {
	full, err := reference.ParseDockerRef(name)
	if err != nil {
		return name
	}
	return full.String()
}

func registryOf(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return reference.Domain(named)
}
