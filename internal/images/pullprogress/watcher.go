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
	"nodelet.dev/nodelet/internal/host/printable"
)

// PollPeriod is the polling period while a pull runs.
const PollPeriod = 2 * time.Second

const pollTimeout = 10 * time.Second

// ErrUnsupported is returned by the connect function if the runtime can never report progress.
var ErrUnsupported = errors.New("the runtime does not report pull progress")

// Source reads a runtime's content store.
type Source interface {
	// Poll returns the progress of pulls by image name, given their start times.
	Poll(ctx context.Context, startTimes map[string]time.Time) (map[string]Sample, error)
	Close() error
}

// NotifyFunc receives the notices of a pull.
type NotifyFunc func(kind Kind, message string)

// Watcher polls while any pull runs. It is safe for concurrent use.
type Watcher struct {
	connect func(context.Context) (Source, error)
	wake    chan struct{} // signals the start of a pull

	mu          sync.Mutex
	pulls       map[string]*activePull
	subscribers map[string]map[*subscriber]bool
}

// activePull is the running pulls of one image.
type activePull struct {
	startedAt time.Time
	refs      int
	stalled   []func() // called after StallAfter without data
	tracker   Tracker
}

type subscriber struct {
	image  string // as written in the spec
	notify NotifyFunc
}

// New returns a Watcher. connect is called at the first poll; nil disables polling.
func New(connect func(context.Context) (Source, error)) *Watcher {
	return &Watcher{
		connect: connect, wake: make(chan struct{}, 1), pulls: map[string]*activePull{},
		subscribers: map[string]map[*subscriber]bool{},
	}
}

// Begin tracks a pull until end is called. stalled is called once if no data arrives for StallAfter.
func (w *Watcher) Begin(image string, stalled func()) (end func()) {
	name := FullName(image)
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.pulls[name]
	if f == nil {
		now := time.Now()
		f = &activePull{startedAt: now, tracker: Begin(now)}
		w.pulls[name] = f
	}
	f.refs++
	f.stalled = append(f.stalled, stalled)
	host.Notify(w.wake)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if f.refs--; f.refs == 0 {
			delete(w.pulls, name)
		}
	}
}

// Subscribe subscribes to the notices for an image until end is called.
func (w *Watcher) Subscribe(image string, notify NotifyFunc) (end func()) {
	name, sub := FullName(image), &subscriber{image, notify}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.subscribers[name] == nil {
		w.subscribers[name] = map[*subscriber]bool{}
	}
	w.subscribers[name][sub] = true
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.subscribers[name], sub)
		if len(w.subscribers[name]) == 0 {
			delete(w.subscribers, name)
		}
	}
}

// Samples returns the progress of the pulls whose size is known, by image.
func (w *Watcher) Samples() map[string]Sample {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]Sample{}
	for name, f := range w.pulls {
		if f.tracker.Latest.TotalBytes > 0 {
			out[name] = f.tracker.Latest
		}
	}
	return out
}

// Waiting returns the message for a container that waits for an image, or "".
func (w *Watcher) Waiting(image string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if f := w.pulls[FullName(image)]; f != nil {
		return f.tracker.Waiting()
	}
	if len(w.subscribers[FullName(image)]) > 0 && len(w.pulls) > 0 { // it has not got past maxParallelImagePulls
		return queuedMessage
	}
	return ""
}

// Run polls until ctx is done.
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
		if err := w.pollWhileActive(ctx); err != nil {
			if errors.Is(err, ErrUnsupported) {
				klog.V(2).InfoS("Pull progress is unavailable", "err", err)
				<-ctx.Done()
				return nil
			}
			klog.V(2).InfoS("Cannot get pull progress", "err", err)
		}
	}
}

// pollWhileActive polls until no pull is running. A pull that finishes before the first poll costs no call.
func (w *Watcher) pollWhileActive(ctx context.Context) (err error) {
	var source Source
	defer func() {
		if source != nil {
			err = errors.Join(err, source.Close())
		}
	}()
	ticker := time.NewTicker(PollPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		startTimes := w.startTimes()
		if len(startTimes) == 0 {
			return nil
		}
		switch samples, err := w.poll(ctx, &source, startTimes); {
		case errors.Is(err, ErrUnsupported):
			return err
		case err != nil: // the runtime is down, so the pulls will fail too
			klog.V(2).InfoS("Cannot get pull progress", "err", err)
		default:
			w.apply(samples, time.Now())
		}
	}
}

// poll connects to the source on first use.
func (w *Watcher) poll(ctx context.Context, source *Source, startTimes map[string]time.Time) (map[string]Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	if *source == nil {
		connected, err := w.connect(ctx)
		if err != nil {
			return nil, err
		}
		*source = connected
	}
	return (*source).Poll(ctx, startTimes)
}

func (w *Watcher) startTimes() map[string]time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]time.Time{}
	for name, f := range w.pulls {
		out[name] = f.startedAt
	}
	return out
}

// delivery is a notice for one subscriber.
type delivery struct {
	waiter *subscriber
	notice Notice
	name   string
}

// apply applies the samples and notifies the subscribers.
func (w *Watcher) apply(samples map[string]Sample, now time.Time) {
	for _, t := range w.advance(samples, now) {
		text := fmt.Sprintf("Pulling image %q: %s", t.waiter.image, t.notice.Text)
		if t.notice.Kind == Stalled {
			text += fmt.Sprintf("; check the network, and the registry %s", printable.Registry(t.name))
		}
		t.waiter.notify(t.notice.Kind, text)
	}
}

func (w *Watcher) advance(samples map[string]Sample, now time.Time) (out []delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	othersReceive := false
	for name, f := range w.pulls {
		othersReceive = othersReceive || samples[name].DoneBytes > f.tracker.raw.DoneBytes
	}
	for name, f := range w.pulls {
		sample := samples[name]
		sample.othersReceive = othersReceive
		var notices []Notice
		f.tracker, notices = f.tracker.Next(sample, now)
		if f.tracker.stalled {
			for _, notify := range f.stalled {
				notify()
			}
			f.stalled = nil
		}
		for _, n := range notices {
			for sub := range maps.Keys(w.subscribers[name]) {
				out = append(out, delivery{sub, n, name})
			}
		}
	}
	return out
}

// FullName normalizes a name as the runtime does.
func FullName(name string) string {
	full, err := reference.ParseDockerRef(name)
	if err != nil {
		return name
	}
	return full.String()
}
