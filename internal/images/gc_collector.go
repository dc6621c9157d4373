package images

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/runtime"
)

// GCPeriod is the interval of image garbage collection. gcRetry applies instead until all pod sources have synced, and
// while the runtime is unavailable.
const (
	GCPeriod = 5 * time.Minute
	gcRetry  = 5 * time.Second
)

// Values of the reason label for removed images.
const (
	removedForSpace = "space"
	removedForAge   = "age"
)

// The usage history of all images is small, so it is stored as one entry in the state file.
const (
	kindImageUse = "ImageUse"
	keyImageUse  = "all"
)

// garbageCollector removes unused images periodically. Run owns its unexported fields.
type garbageCollector struct {
	Runtime *runtime.Client
	Store   *store.Store
	// DiskUsage returns the usage of the image file system.
	DiskUsage func(context.Context) (host.FileSystem, error)
	// Protected returns the pinned and sandbox images that CRI may not mark as pinned. known reports whether the
	// sandbox image is among them.
	Protected func(context.Context) (names []string, known bool, err error)
	// Needed returns the images that are needed or configured. It is called again before each removal. known
	// is false until all pods are known, and nothing is removed until then.
	Needed func(context.Context) (names []string, known bool)
	// Limits returns the current limits.
	Limits func() gcLimits
	// RemoveDead removes as many dead containers as possible. It is called first when the disk is full.
	RemoveDead func(context.Context) error
	// BestEffort means that the disk thresholds remove only images, and that missing the low threshold is no failure. The data of a
	// standalone node may keep its disk above them for months, which must cost neither warnings nor the logs of dead containers.
	BestEffort bool
	// DropDownloads, if set, removes partial downloads: all of them, or those that have expired.
	DropDownloads func(ctx context.Context, all bool) error
	// Prune deletes the records older than before whose image IDs are not present.
	Prune func(present map[string]bool, before pod.Timestamp)
	Now   func() pod.Timestamp
	// Event records a node event; Removed counts a removed image.
	Event   func(kind, reason, message string)
	Removed func(reason string)
	// Trigger starts a garbage collection pass immediately.
	Trigger <-chan struct{}
	// Purge requests a removal regardless of the disk thresholds.
	Purge <-chan purgeRequest

	history   map[string]ImageUse // nil until loaded
	startedAt pod.Timestamp       // time of the first pass
	failures  int                 // consecutive
}

// purgeRequest is a removal to run on the collector's goroutine. result must be buffered.
type purgeRequest struct {
	remove func(*garbageCollector, context.Context) error
	result chan<- error
}

// Run collects images until ctx is done.
func (c *garbageCollector) Run(ctx context.Context) error {
	wait := gcRetry
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-c.Purge:
			r.result <- r.remove(c, ctx)
			continue
		case <-c.Trigger:
		case <-time.After(wait):
		}
		wait = GCPeriod
		switch err := c.Collect(ctx); {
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
		"cannot collect images: the runtime does not report its sandbox image, so none is removed; pin that image in the runtime's " +
			"configuration")
)

// Collect runs one garbage collection pass: it removes images by age and then by disk usage.
func (c *garbageCollector) Collect(ctx context.Context) error {
	snapshot, err := c.snapshot(ctx)
	if err != nil {
		return err
	}
	c.dropDownloads(ctx, false)
	if snapshot.Limits.Disabled() {
		return nil
	}
	removed := &removal{c: c}
	var ageErr error
	if len(snapshot.Expired()) > 0 {
		if ageErr = c.protect(ctx, &snapshot); ageErr == nil {
			ageErr = removed.remove(ctx, snapshot.Expired(), removedForAge, func() bool { return true })
		}
	}
	spaceErr := c.freeSpace(ctx, removed)
	removed.recordEvent()
	return errors.Join(ageErr, spaceErr)
}

func (c *garbageCollector) load() error {
	if c.history != nil {
		return nil
	}
	entries, err := store.Collection[map[string]ImageUse](kindImageUse).Load(c.Store)
	if entries == nil {
		return fmt.Errorf("cannot collect images: %w", err)
	} else if err != nil {
		klog.ErrorS(err, "Cannot decode the image usage history; treating all images as new")
	}
	c.history = map[string]ImageUse{}
	maps.Copy(c.history, entries[keyImageUse])
	return nil
}

// snapshot lists the images and then their users. In that order, an image that becomes needed in between is seen as needed.
func (c *garbageCollector) snapshot(ctx context.Context) (gcSnapshot, error) {
	now := c.Now()
	if c.startedAt.IsZero() {
		c.startedAt = now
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
	neededNames, known := c.Needed(ctx)
	if !known {
		return gcSnapshot{}, errUnknownPods
	}
	needed := newRefSet(used, neededNames)
	next, changed := updateUse(c.history, images, needed, now)
	if changed {
		if err := c.Store.PutEntry(kindImageUse, keyImageUse, next); err != nil {
			return gcSnapshot{}, fmt.Errorf("cannot collect images: %w", err)
		}
	}
	c.history = next
	present := make(map[string]bool, len(images))
	for _, i := range images {
		present[i.ID] = true
	}
	limits := c.Limits()
	if c.Prune != nil {
		c.Prune(present, now.Add(-limits.MinAge))
	}
	return gcSnapshot{Images: images, History: next, Needed: needed, Limits: limits, Now: now, Uptime: c.startedAt.Since(now)}, nil
}

// protect marks pinned and sandbox images as needed. It takes several calls, so it runs only before a removal.
func (c *garbageCollector) protect(ctx context.Context, snapshot *gcSnapshot) error {
	protected, known, err := c.Protected(ctx)
	if err != nil {
		return err
	}
	for name := range newRefSet(protected) {
		snapshot.Needed[name] = true
	}
	// A runtime that pins any image pins its sandbox image.
	if !known && !slices.ContainsFunc(snapshot.Images, func(i runtime.StoredImage) bool { return i.Pinned }) {
		return errUnknownSandbox
	}
	return nil
}

// freeSpace frees disk space. Without BestEffort, it removes dead containers first, because they use space and keep images in use.
func (c *garbageCollector) freeSpace(ctx context.Context, removed *removal) error {
	usage, err := c.DiskUsage(ctx)
	if err != nil {
		return err
	}
	limits := c.Limits()
	goal := limits.BytesToFree(usage)
	if goal == 0 {
		return nil
	}
	removed.before = usage
	var removeDeadErr error
	if !c.BestEffort {
		removeDeadErr = c.RemoveDead(ctx)
	}
	snapshot, err := c.snapshot(ctx)
	if err == nil {
		err = c.protect(ctx, &snapshot)
	}
	if err != nil {
		return errors.Join(removeDeadErr, err)
	}
	needsSpace := func() bool {
		now, failure := c.DiskUsage(ctx)
		if failure != nil {
			err = failure
			return false
		}
		usage = now
		return limits.bytesToLowThreshold(now) > 0
	}
	failed := removed.remove(ctx, snapshot.Removable(), removedForSpace, needsSpace)
	finished := err == nil && ctx.Err() == nil
	if finished && !c.BestEffort && needsSpace() {
		missing := limits.bytesToLowThreshold(usage)
		err = fmt.Errorf("cannot free enough space for images: %s of %s remain to be freed to reach %d%% usage of the image file system, "+
			"and all remaining images are in use; delete other files or pods",
			printable.Bytes(missing), printable.Bytes(goal), limits.LowPercent)
		c.Event("Warning", "FreeDiskSpaceFailed", err.Error())
	}
	return errors.Join(removeDeadErr, failed, err)
}

// dropDownloads only logs an error, because that must not keep images from being removed.
func (c *garbageCollector) dropDownloads(ctx context.Context, all bool) {
	if c.DropDownloads == nil {
		return
	}
	if err := c.DropDownloads(ctx, all); err != nil && ctx.Err() == nil {
		klog.ErrorS(err, "Cannot remove partial downloads")
	}
}

// purge removes all unused images and partial downloads.
func (c *garbageCollector) purge(ctx context.Context) error {
	c.dropDownloads(ctx, true)
	snapshot, err := c.snapshot(ctx)
	if err != nil || len(snapshot.Removable()) == 0 {
		return err
	}
	if err := c.protect(ctx, &snapshot); err != nil {
		return err
	}
	removed := &removal{c: c}
	err = removed.remove(ctx, snapshot.Removable(), removedForSpace, func() bool { return true })
	removed.recordEvent()
	return err
}

// removeRollbackImage removes one of the images that only revisions need. needed returns the others.
func (c *garbageCollector) removeRollbackImage(ctx context.Context, needed func(context.Context) ([]string, bool)) error {
	snapshot, err := c.snapshot(ctx)
	if err != nil {
		return err
	}
	used, err := c.Runtime.ImagesInUse(ctx)
	if err != nil {
		return err
	}
	names, known := needed(ctx)
	if !known {
		return errUnknownPods
	}
	forRevisions := snapshot.Needed
	snapshot.Needed, snapshot.Limits.MinAge = newRefSet(used, names), 0
	if err := c.protect(ctx, &snapshot); err != nil {
		return err
	}
	removable := snapshot.Removable()
	at := slices.IndexFunc(removable, forRevisions.contains)
	if at < 0 {
		return errNoneRemoved
	}
	image := removable[at]
	if err := c.Runtime.RemoveImage(ctx, image.ID); err != nil {
		return err
	}
	c.Removed(removedForSpace)
	c.Event("Warning", "RollbackImageRemoved", fmt.Sprintf(
		"Removed image %s under disk pressure; a rollback to it now needs its registry", append(image.Names, image.ID)[0]))
	return nil
}

// removal removes images and counts them.
type removal struct {
	c      *garbageCollector
	count  int
	before host.FileSystem // usage that triggered the removal
	names  []string
}

// remove removes images in order while more returns true. It skips images that have become needed, and continues after a failure.
func (r *removal) remove(ctx context.Context, images []runtime.StoredImage, reason string, more func() bool) error {
	var failed []error
	for _, i := range images {
		if ctx.Err() != nil || !more() {
			break
		}
		if neededNames, known := r.c.Needed(ctx); !known || newRefSet(neededNames).contains(i) {
			continue
		}
		if err := r.c.Runtime.RemoveImage(ctx, i.ID); err != nil {
			failed = append(failed, err)
			continue
		}
		r.count++
		r.c.Removed(reason)
		r.names = append(r.names, i.ID)
		if len(i.Names) > 0 {
			r.names[len(r.names)-1] = i.Names[0]
		}
	}
	return errors.Join(failed...)
}

// maxImagesPerEvent limits the images listed in an event.
const maxImagesPerEvent = 10

// recordEvent reports the removed images, if any.
func (r *removal) recordEvent() {
	if r.count == 0 {
		return
	}
	names := r.names[:min(len(r.names), maxImagesPerEvent)]
	text := fmt.Sprintf("Removed %s: %s", printable.Count(r.count, "unused image"), strings.Join(names, ", "))
	if more := r.count - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if r.before.Total > 0 {
		text += fmt.Sprintf("; the image file system was %d%% full", usedPercent(r.before))
	}
	r.c.Event("Normal", "ImagesRemoved", text)
}
