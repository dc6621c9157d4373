package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
)

// unneededDownloadAge is how long a partial download stays although nothing needs its image, as for nodelet images pull.
const unneededDownloadAge = time.Hour

// Downloads lets cut downloads resume, and keeps a failed pull from damaging the tag of a local image. Its methods are safe for
// concurrent use.
type Downloads struct {
	// Connect connects to containerd. If it fails, pulls run as the runtime does them.
	Connect func(context.Context) (*local.Client, error)

	guard *diskGuard // nil if any image may be pulled

	mu      sync.Mutex
	running map[string]int // by image; pulls with different credentials share their downloads
}

// WrapPull is runtime.Options.WrapPull.
func (d *Downloads) WrapPull(ctx context.Context, image string, pull func(context.Context) error) error {
	c, err := d.Connect(ctx)
	if err != nil {
		return pull(ctx)
	}
	cleanup := context.WithoutCancel(ctx) //nolint:forbidigo // a cancelled pull may have moved the tag too
	d.count(image, 1)
	pullCtx, leaseErr := c.KeepPartial(ctx, image)
	if d.guard != nil && leaseErr == nil {
		err = d.guard.pull(pullCtx, cleanup, c, image, pull)
	} else {
		err = c.GuardedPull(cleanup, image, func() error { return pull(pullCtx) })
	}
	if isLast := d.count(image, -1) == 0; isLast && (err == nil || local.IsCorruptDownload(err)) {
		cleanup, cancel := context.WithTimeout(cleanup, pinsTimeout)
		defer cancel()
		leaseErr = errors.Join(leaseErr, c.DropPartial(cleanup, image, err != nil))
	}
	if leaseErr = errors.Join(leaseErr, c.Close()); leaseErr != nil && ctx.Err() == nil && !errdefs.IsNotImplemented(leaseErr) {
		klog.ErrorS(leaseErr, "Cannot keep or release a partial download", "image", image)
	}
	return err
}

func (d *Downloads) count(image string, delta int) (running int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running == nil {
		d.running = map[string]int{}
	}
	image = fullName(image) // all spellings share one lease
	running = d.running[image] + delta
	d.running[image] = running
	if running == 0 {
		delete(d.running, image)
	}
	return running
}

// drop removes the partial downloads that no pull is continuing: all of them, or the old ones whose image is not needed.
func (d *Downloads) drop(ctx context.Context, all bool, needed []string) error {
	c, err := d.Connect(ctx)
	if unsupported(ctx, err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot remove partial downloads: %w", err)
	}
	err = c.DropPartials(ctx, func(image string, since time.Time) bool {
		return d.count(image, 0) == 0 && (all || isExpiredDownload(image, time.Since(since), needed))
	})
	if errdefs.IsNotImplemented(err) { // a runtime without leases keeps none
		err = nil
	}
	return errors.Join(err, c.Close())
}

func isExpiredDownload(image string, age time.Duration, needed []string) bool {
	isNeeded := slices.ContainsFunc(needed, func(name string) bool {
		tag := pod.TagOf(name) // a followed tag is needed with the digest of its present build
		return name == image || tag == image || tag+":latest" == image
	})
	return !isNeeded && age > unneededDownloadAge
}
