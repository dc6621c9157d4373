package images

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Running pods come before images. A download that takes the disk over an eviction threshold is undone, and is repeated only
// when it would fit or when its tag has another build.

const (
	// buildPoll is how often a repeated download is asked whether it has the same build as before.
	buildPoll   = 20 * time.Millisecond
	undoTimeout = time.Minute
)

// errNoRoom begins like the error of a full disk, by which package runtime knows that the registry is not at fault.
var errNoRoom = errors.New("no space left on device for this image")

// downloadStore is the part of [local.Client] that the guard uses.
type downloadStore interface {
	GuardedPull(cleanup context.Context, image string, pull func() error) error
	Blobs(ctx context.Context, image string) []string
	DropPulled(ctx context.Context, image string, began time.Time) error
}

// diskGuard undoes the downloads that cause disk pressure. Its methods are safe for concurrent use.
type diskGuard struct {
	// headroom returns how many bytes can be written before an eviction threshold is met. purge removes the unused images.
	headroom func(context.Context) (int64, error)
	purge    func(context.Context) error
	// remaining returns how many bytes a running download has yet to receive, or 0 if that is unknown.
	remaining func(image string) int64

	mu        sync.Mutex
	running   map[*guardedPull]bool
	oversized map[string]oversized // by image
}

type guardedPull struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// oversized is a build that did not fit.
type oversized struct {
	blobs []string
	bytes int64
}

func newDiskGuard(
	headroom func(context.Context) (int64, error), purge func(context.Context) error, remaining func(string) int64,
) *diskGuard {
	return &diskGuard{
		headroom: headroom, purge: purge, remaining: remaining, running: map[*guardedPull]bool{}, oversized: map[string]oversized{},
	}
}

// pull runs a pull, and undoes it if it does not fit. cleanup must outlast ctx.
func (g *diskGuard) pull(ctx, cleanup context.Context, c downloadStore, image string, pull func(context.Context) error) error {
	before, err := g.headroom(ctx)
	if err != nil { // the evictor cannot measure that disk either
		return c.GuardedPull(cleanup, image, func() error { return pull(ctx) })
	}
	began := time.Now()
	ctx, run := g.begin(ctx)
	defer g.end(run)
	known := g.lookup(image)
	if known.bytes > before {
		var watcher sync.WaitGroup
		watcher.Go(func() { stopIfSameBuild(ctx, c, image, known, run.cancel) })
		defer func() { run.cancel(nil); watcher.Wait() }()
	}

	complete := false
	err = c.GuardedPull(cleanup, image, func() error { // on an error, it moves the tag back
		err := pull(ctx)
		complete = err == nil
		if errors.Is(context.Cause(ctx), errNoRoom) && !complete || before >= 0 && !g.fits(ctx, cleanup) {
			return errNoRoom
		}
		return err
	})
	if !errors.Is(err, errNoRoom) {
		if err == nil {
			g.remember(image, oversized{})
		}
		return err
	}
	return g.undo(cleanup, c, image, began, complete)
}

// fits reports whether no threshold is met, if need be without the unused images.
func (g *diskGuard) fits(ctx, cleanup context.Context) bool {
	if room, err := g.headroom(cleanup); err != nil || room >= 0 {
		return true
	}
	if err := g.purge(ctx); err != nil {
		klog.InfoS("Cannot remove all unused images", "err", err)
	}
	room, err := g.headroom(cleanup)
	return err != nil || room >= 0
}

// undo gives the space of a download back, and returns the error for its pull.
func (g *diskGuard) undo(ctx context.Context, c downloadStore, image string, began time.Time, complete bool) error {
	ctx, cancel := context.WithTimeout(ctx, undoTimeout)
	defer cancel()
	build := oversized{blobs: c.Blobs(ctx, image)}
	remaining := g.remaining(image)
	with, _ := g.headroom(ctx) // it has answered before
	if err := c.DropPulled(ctx, image, began); err != nil {
		klog.ErrorS(err, "Cannot remove an image that does not fit", "image", image)
	}
	room, _ := g.headroom(ctx)
	build.bytes = room - with
	if !complete {
		// The rest is stored packed and unpacked. Without a margin, each byte that becomes free would repeat the download.
		build.bytes += max(2*remaining, build.bytes/4)
	}
	if known := g.lookup(image); known.includes(build.blobs) && known.bytes > build.bytes {
		build = known
	}
	g.remember(image, build)
	return fmt.Errorf("%w: it needs about %s or more, and pods would be evicted after %s; free disk space, or publish a smaller image",
		errNoRoom, printable.Bytes(max(build.bytes, 0)), printable.Bytes(max(room, 0)))
}

// includes reports whether a download has only blobs of this build. Another build has another manifest, which arrives first.
func (o oversized) includes(blobs []string) bool {
	return len(blobs) > 0 && !slices.ContainsFunc(blobs, func(blob string) bool { return !slices.Contains(o.blobs, blob) })
}

// stopIfSameBuild cancels a pull as soon as its manifest is known to be that of an oversized build. CRI cannot ask for the
// manifest alone.
func stopIfSameBuild(ctx context.Context, c downloadStore, image string, known oversized, cancel context.CancelCauseFunc) {
	for host.Sleep(ctx, buildPoll) {
		if blobs := c.Blobs(ctx, image); len(blobs) > 0 {
			if known.includes(blobs) {
				cancel(errNoRoom)
			}
			return
		}
	}
}

// cancelAll undoes the running pulls, and waits for that.
func (g *diskGuard) cancelAll(ctx context.Context) {
	g.mu.Lock()
	running := slices.Collect(maps.Keys(g.running))
	g.mu.Unlock()
	for _, run := range running {
		run.cancel(errNoRoom)
	}
	for _, run := range running {
		select {
		case <-run.done:
		case <-ctx.Done():
		}
	}
}

func (g *diskGuard) isBusy() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.running) > 0
}

func (g *diskGuard) begin(ctx context.Context) (context.Context, *guardedPull) {
	run := &guardedPull{done: make(chan struct{})}
	ctx, run.cancel = context.WithCancelCause(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running[run] = true
	return ctx, run
}

func (g *diskGuard) end(run *guardedPull) {
	run.cancel(nil)
	close(run.done)
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.running, run)
}

func (g *diskGuard) lookup(image string) oversized {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.oversized[fullName(image)]
}

// remember replaces what is known of an image. The zero value means that it fits.
func (g *diskGuard) remember(image string, build oversized) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.oversized[fullName(image)] = build
	if build.bytes <= 0 {
		delete(g.oversized, fullName(image))
	}
}
