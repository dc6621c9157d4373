package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// ImagePeriod is the time between two rounds over images;
// imageRetry is how soon one is tried again that came before the pods were known.
const (
	ImagePeriod = 5 * time.Minute
	imageRetry  = 5 * time.Second
)

// Why an image was removed: the values of the label reason.
const (
	RemovedForSpace = "space"
	RemovedForAge   = "age"
)

// ImageRuntime is what the collector asks of the runtime.
type ImageRuntime interface {
	Images(ctx context.Context) ([]Image, error)
	// ImagesInUse returns names and IDs of the images of all containers, whoever
	// made them and whatever their state.
	ImagesInUse(ctx context.Context) ([]string, error)
	RemoveImage(ctx context.Context, id string) error
	// ImageUsage tells how full the file system of the images is.
	ImageUsage(ctx context.Context) (host.FileSystem, error)
	// Held returns the names of images that are pinned in a way that the list does
	// not show, and of those that sandboxes need. known says that the latter is all
	// of them.
	Held(ctx context.Context) (names []string, known bool, err error)
}

// ImageStore keeps what is remembered of images.
type ImageStore interface {
	LoadImageUse() (map[string]ImageUse, error)
	SaveImageUse(map[string]ImageUse) error
}

// ImageCollector removes images in rounds. Run owns the fields that are not
// exported.
type ImageCollector struct {
	Runtime ImageRuntime
	Store   ImageStore
	// Wanted returns the names of images that pods and the configuration want. It
	// is asked again before each removal. known is false as long as some pods may
	// not have been heard of: then nothing is removed.
	Wanted func() (names []string, known bool)
	// Limits returns the limits that are in force.
	Limits func() ImageLimits
	// RemoveDead removes dead containers, as many as possible: when the disk is
	// full it is asked first.
	RemoveDead func(context.Context) error
	// Prune is told which images there are, by ID, so that what is kept of others
	// can go too if it is older than that.
	Prune func(present map[string]bool, before pod.Timestamp)
	Now   func() pod.Timestamp
	// Event tells about the node, Removed counts an image.
	Event   func(kind, reason, message string)
	Removed func(reason string)
	// Kick makes a round come now.
	Kick <-chan struct{}
	// Purge asks for all images to go that nothing needs, whatever the limits say of
	// space. Each request is answered, so the channel that it brings has to be buffered.
	Purge <-chan chan<- error

	seen     map[string]ImageUse // nil until it was loaded
	began    pod.Timestamp       // of the first round
	failures int                 // in a row
}

// Run works until ctx ends.
func (c *ImageCollector) Run(ctx context.Context) error {
	wait := imageRetry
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
		wait = ImagePeriod
		switch err := c.Round(ctx); {
		case ctx.Err() != nil:
		case errors.Is(err, errUnknownPods), pod.ClassOf(err) == pod.ClassUnavailable:
			wait = imageRetry // others tell of that
		default:
			c.judge(err)
		}
	}
}

// judge tells of the second failure in a row and of those that follow: one alone
// may be chance.
func (c *ImageCollector) judge(err error) {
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

// Round looks at the images and removes what must go.
func (c *ImageCollector) Round(ctx context.Context) error {
	choice, err := c.look(ctx)
	if err != nil || choice.Limits.Off() {
		return err
	}
	removed := &removal{c: c}
	var aged error
	if len(choice.Aged()) > 0 {
		if aged = c.protect(ctx, &choice); aged == nil {
			aged = removed.all(ctx, choice.Aged(), RemovedForAge, func() bool { return true })
		}
	}
	space := c.makeRoom(ctx, removed)
	removed.tell()
	return errors.Join(aged, space)
}

func (c *ImageCollector) load() error {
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

// look lists images and all that needs them. The images come first: what came to
// be needed since is needed by a name that is asked for later.
func (c *ImageCollector) look(ctx context.Context) (ImageChoice, error) {
	now := c.Now()
	if c.began.IsZero() {
		c.began = now
	}
	if err := c.load(); err != nil {
		return ImageChoice{}, err
	}
	images, err := c.Runtime.Images(ctx)
	if err != nil {
		return ImageChoice{}, err
	}
	used, err := c.Runtime.ImagesInUse(ctx)
	if err != nil {
		return ImageChoice{}, err
	}
	wanted, known := c.Wanted()
	if !known {
		return ImageChoice{}, errUnknownPods
	}
	needed := NamesOf(used, wanted)
	next, changed := Sight(c.seen, images, needed, now)
	if changed {
		if err := c.Store.SaveImageUse(next); err != nil {
			return ImageChoice{}, fmt.Errorf("cannot collect images: %w", err)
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
	return ImageChoice{Images: images, Seen: next, Needed: needed, Limits: limits, Now: now, Uptime: c.began.Since(now)}, nil
}

// protect adds what is pinned and what sandboxes need to a choice. It is asked
// for when something is to go, and not in each round: the answer takes several
// calls.
func (c *ImageCollector) protect(ctx context.Context, choice *ImageChoice) error {
	held, known, err := c.Runtime.Held(ctx)
	if err != nil {
		return err
	}
	for name := range NamesOf(held) {
		choice.Needed[name] = true
	}
	// A runtime that pins at all pins the image of its sandboxes first.
	if !known && !slices.ContainsFunc(choice.Images, func(i Image) bool { return i.Pinned }) {
		return errUnknownSandbox
	}
	return nil
}

// makeRoom removes images for space. The dead containers go first: they take
// room, and they hold images.
func (c *ImageCollector) makeRoom(ctx context.Context, removed *removal) error {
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
	choice, err := c.look(ctx)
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
	failed := removed.all(ctx, choice.Spare(), RemovedForSpace, short)
	if err == nil && ctx.Err() == nil && short() {
		missing := limits.missing(usage)
		err = fmt.Errorf("cannot free enough space for images: %s of %s are still to be freed to come down to %d%% of the image file system, "+
			"and no image is left that nothing needs; "+
			"remove what else fills the disk, or pods that are not needed", host.Size(uint64(missing)), host.Size(uint64(goal)), limits.LowPercent)
		c.Event("Warning", "FreeDiskSpaceFailed", err.Error())
	}
	return errors.Join(dead, failed, err)
}

// purge removes all images that nothing needs.
func (c *ImageCollector) purge(ctx context.Context) error {
	choice, err := c.look(ctx)
	if err != nil || len(choice.Spare()) == 0 {
		return err
	}
	if err := c.protect(ctx, &choice); err != nil {
		return err
	}
	removed := &removal{c: c}
	err = removed.all(ctx, choice.Spare(), RemovedForSpace, func() bool { return true })
	removed.tell()
	return err
}

// removal removes images and counts them.
type removal struct {
	c      *ImageCollector
	count  int
	before host.FileSystem // when there was too little space
	names  []string
}

// all removes images one by one as long as more holds, and leaves out those that
// have come to be wanted meanwhile. One failure does not hold up the rest.
func (r *removal) all(ctx context.Context, images []Image, reason string, more func() bool) error {
	var failed []error
	for _, i := range images {
		if ctx.Err() != nil || !more() {
			break
		}
		if wanted, known := r.c.Wanted(); !known || NamesOf(wanted).Hold(i) {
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

// maxNamed is how many images an event names.
const maxNamed = 10

// tell says what was removed, if anything.
func (r *removal) tell() {
	if r.count == 0 {
		return
	}
	names := r.names[:min(len(r.names), maxNamed)]
	text := fmt.Sprintf("Removed %d images that nothing needed: %s", r.count, strings.Join(names, ", "))
	if more := r.count - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if r.before.Total > 0 {
		text += fmt.Sprintf("; the image file system was %d%% full", percent(r.before))
	}
	r.c.Event("Normal", "ImagesRemoved", text)
}
