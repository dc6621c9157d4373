package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// GCPeriod is the interval of image garbage collection. gcRetry applies instead while the pods are unknown or the
// runtime is unavailable.
const (
	GCPeriod = 5 * time.Minute
	gcRetry  = 5 * time.Second
)

// Values of the reason label for removed images.
const (
	removedForSpace = "space"
	removedForAge   = "age"
)

// gcRuntime is the part of the runtime that the collector calls.
type gcRuntime interface {
	Images(ctx context.Context) ([]gcImage, error)
	// ImagesInUse returns the image names and IDs of all containers, regardless of owner and state.
	ImagesInUse(ctx context.Context) ([]string, error)
	RemoveImage(ctx context.Context, id string) error
	// ImageUsage returns the usage of the image file system.
	ImageUsage(ctx context.Context) (host.FileSystem, error)
	// Held returns the names of sandbox images, and of pinned images that Images does not mark as such. known reports
	// whether the list of sandbox images is complete.
	Held(ctx context.Context) (names []string, known bool, err error)
}

// gcStore persists image usage.
type gcStore interface {
	LoadImageUse() (map[string]ImageUse, error)
	SaveImageUse(map[string]ImageUse) error
}

// garbageCollector removes unused images periodically. Run owns its unexported fields.
type garbageCollector struct {
	Runtime gcRuntime
	Store   gcStore
	// Wanted returns the images that are needed or configured. It is called again before each removal. known
	// is false until all pods are known, and nothing is removed until then.
	Wanted func(context.Context) (names []string, known bool)
	// Limits returns the current limits.
	Limits func() gcLimits
	// RemoveDead removes as many dead containers as possible. It is called first when the disk is full.
	RemoveDead func(context.Context) error
	// Prune deletes the records older than before whose image IDs are not present.
	Prune func(present map[string]bool, before pod.Timestamp)
	Now   func() pod.Timestamp
	// Event records a node event; Removed counts a removed image.
	Event   func(kind, reason, message string)
	Removed func(reason string)
	// Kick triggers a round.
	Kick <-chan struct{}
	// Purge requests the removal of all unused images, regardless of the disk thresholds. Each request receives a
	// result, so its channel must be buffered.
	Purge <-chan chan<- error

	seen     map[string]ImageUse // nil until loaded
	began    pod.Timestamp       // of the first round
	failures int                 // consecutive
}

// Run collects images until ctx is done.
func (c *garbageCollector) Run(ctx context.Context) error {
	wait := gcRetry
	for {
		select {
		case <-ctx.Done():
			return nil
		case answer := <-c.Purge:
			answer <- c.purge(ctx)
			continue
		case <-c.Kick:
		case <-time.After(wait):
		}
		wait = GCPeriod
		switch err := c.Round(ctx); {
		case ctx.Err() != nil:
		case errors.Is(err, errUnknownPods), pod.ClassOf(err) == pod.ClassUnavailable:
			wait = gcRetry // reported elsewhere
		default:
			c.recordResult(err)
		}
	}
}

// recordResult records an event from the second consecutive failure on; a single one may be transient.
func (c *garbageCollector) recordResult(err error) {
	if err == nil {
		c.failures = 0
		return
	}
	if c.failures++; c.failures > 1 {
		c.Event("Warning", "ImageGCFailed", err.Error())
	}
}

var (
	errUnknownPods    = errors.New("cannot collect images: not all pods are known yet")
	errUnknownSandbox = errors.New(
		"cannot collect images: the runtime does not tell which image its sandboxes need, so none is removed; pin that image in the runtime's " +
			"configuration")
)

// Round removes images by age and then by disk usage.
func (c *garbageCollector) Round(ctx context.Context) error {
	choice, err := c.snapshot(ctx)
	if err != nil || choice.Limits.Off() {
		return err
	}
	removed := &removal{c: c}
	var aged error
	if len(choice.Aged()) > 0 {
		if aged = c.protect(ctx, &choice); aged == nil {
			aged = removed.all(ctx, choice.Aged(), removedForAge, func() bool { return true })
		}
	}
	space := c.makeRoom(ctx, removed)
	removed.recordEvent()
	return errors.Join(aged, space)
}

func (c *garbageCollector) load() error {
	if c.seen != nil {
		return nil
	}
	seen, err := c.Store.LoadImageUse()
	if err != nil {
		return fmt.Errorf("cannot collect images: %w", err)
	}
	if seen == nil {
		seen = map[string]ImageUse{}
	}
	c.seen = seen
	return nil
}

// snapshot lists the images and then their users. In that order, an image that becomes needed in between is seen as needed.
func (c *garbageCollector) snapshot(ctx context.Context) (gcSnapshot, error) {
	now := c.Now()
	if c.began.IsZero() {
		c.began = now
	}
	if err := c.load(); err != nil {
		return gcSnapshot{}, err
	}
	images, err := c.Runtime.Images(ctx)
	if err != nil {
		return gcSnapshot{}, err
	}
	used, err := c.Runtime.ImagesInUse(ctx)
	if err != nil {
		return gcSnapshot{}, err
	}
	wanted, known := c.Wanted(ctx)
	if !known {
		return gcSnapshot{}, errUnknownPods
	}
	needed := newRefSet(used, wanted)
	next, changed := updateUse(c.seen, images, needed, now)
	if changed {
		if err := c.Store.SaveImageUse(next); err != nil {
			return gcSnapshot{}, fmt.Errorf("cannot collect images: %w", err)
		}
	}
	c.seen = next
	present := make(map[string]bool, len(images))
	for _, i := range images {
		present[i.ID] = true
	}
	limits := c.Limits()
	if c.Prune != nil {
		c.Prune(present, now.Add(-limits.MinAge))
	}
	return gcSnapshot{Images: images, Seen: next, Needed: needed, Limits: limits, Now: now, Uptime: c.began.Since(now)}, nil
}

// protect marks pinned and sandbox images as needed. It takes several calls, so it runs only before a removal.
func (c *garbageCollector) protect(ctx context.Context, choice *gcSnapshot) error {
	held, known, err := c.Runtime.Held(ctx)
	if err != nil {
		return err
	}
	for name := range newRefSet(held) {
		choice.Needed[name] = true
	}
	// A runtime that pins any image pins its sandbox image.
	if !known && !slices.ContainsFunc(choice.Images, func(i gcImage) bool { return i.Pinned }) {
		return errUnknownSandbox
	}
	return nil
}

// makeRoom frees disk space. It removes dead containers first, because they use space and keep images in use.
func (c *garbageCollector) makeRoom(ctx context.Context, removed *removal) error {
	usage, err := c.Runtime.ImageUsage(ctx)
	if err != nil {
		return err
	}
	limits := c.Limits()
	goal := limits.ToFree(usage)
	if goal == 0 {
		return nil
	}
	removed.before = usage
	dead := c.RemoveDead(ctx)
	choice, err := c.snapshot(ctx)
	if err == nil {
		err = c.protect(ctx, &choice)
	}
	if err != nil {
		return errors.Join(dead, err)
	}
	short := func() bool {
		now, failure := c.Runtime.ImageUsage(ctx)
		if failure != nil {
			err = failure
			return false
		}
		usage = now
		return limits.missing(now) > 0
	}
	failed := removed.all(ctx, choice.Spare(), removedForSpace, short)
	if err == nil && ctx.Err() == nil && short() {
		missing := limits.missing(usage)
		err = fmt.Errorf("cannot free enough space for images: %s of %s are still to be freed to come down to %d%% of the image file system, "+
			"and no image is left that nothing needs; "+
			"remove what else fills the disk, or pods that are not needed", printable.Bytes(uint64(missing)), printable.Bytes(uint64(goal)), limits.LowPercent)
		c.Event("Warning", "FreeDiskSpaceFailed", err.Error())
	}
	return errors.Join(dead, failed, err)
}

// purge removes all unused images.
func (c *garbageCollector) purge(ctx context.Context) error {
	choice, err := c.snapshot(ctx)
	if err != nil || len(choice.Spare()) == 0 {
		return err
	}
	if err := c.protect(ctx, &choice); err != nil {
		return err
	}
	removed := &removal{c: c}
	err = removed.all(ctx, choice.Spare(), removedForSpace, func() bool { return true })
	removed.recordEvent()
	return err
}

// removal removes images and counts them.
type removal struct {
	c      *garbageCollector
	count  int
	before host.FileSystem // usage that triggered the removal
	names  []string
}

// all removes images in order while more returns true. It skips images that have become needed, and continues after a failure.
func (r *removal) all(ctx context.Context, images []gcImage, reason string, more func() bool) error {
	var failed []error
	for _, i := range images {
		if ctx.Err() != nil || !more() {
			break
		}
		if wanted, known := r.c.Wanted(ctx); !known || newRefSet(wanted).contains(i) {
			continue
		}
		if err := r.c.Runtime.RemoveImage(ctx, i.ID); err != nil {
			failed = append(failed, err)
			continue
		}
		r.count++
		r.c.Removed(reason)
		if r.names = append(r.names, i.ID); len(i.Names) > 0 {
			r.names[len(r.names)-1] = i.Names[0]
		}
	}
	return errors.Join(failed...)
}

// maxNamed limits the images listed in an event.
const maxNamed = 10

// recordEvent reports the removed images, if any.
func (r *removal) recordEvent() {
	if r.count == 0 {
		return
	}
	names := r.names[:min(len(r.names), maxNamed)]
	text := fmt.Sprintf("Removed %d images that nothing needed: %s", r.count, strings.Join(names, ", "))
	if more := r.count - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if r.before.Total > 0 {
		text += fmt.Sprintf("; the image file system was %d%% full", usedPercent(r.before))
	}
	r.c.Event("Normal", "ImagesRemoved", text)
}
