package images

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/store"
)

// kindSavedLabels is the kind of the state file entries that hold an image's labels during a pull.
const kindSavedLabels = "ImageMarks"

const pinsTimeout = 10 * time.Second

// pins preserves an image's labels, such as its pin, which containerd drops on each pull. They are stored before the
// pull, so a crash cannot lose them.
type pins struct {
	store   *store.Store
	connect func(context.Context) (*local.Client, error)
}

// save stores the labels before a pull, after restoring any that an earlier pull left pending.
func (p pins) save(ctx context.Context, name string) {
	p.restore(ctx, name)
	var labels local.SavedLabels
	err := p.withClient(ctx, func(ctx context.Context, c *local.Client) (err error) {
		labels, err = c.SavedLabels(ctx, name)
		return err
	})
	if err == nil && len(labels) > 0 {
		err = p.store.PutEntry(kindSavedLabels, name, labels)
	}
	p.log(name, err)
}

// restore reapplies the stored labels. After a failure, the next pull or restart tries again.
func (p pins) restore(ctx context.Context, name string) {
	entries, err := store.Collection[local.SavedLabels](kindSavedLabels).Load(p.store)
	if entries[name] == nil {
		p.log(name, err)
		return
	}
	err = p.withClient(ctx, func(ctx context.Context, c *local.Client) error { return c.Restore(ctx, name, entries[name]) })
	if err == nil {
		err = p.store.SaveEntries(kindSavedLabels, nil, []string{name})
	}
	p.log(name, err)
}

func (pins) log(name string, err error) {
	if err != nil {
		klog.ErrorS(err, "Cannot preserve an image's pin across a pull; retrying at the next pull or restart", "image", name)
	}
}

// pending returns the images whose labels have not been restored.
func (p pins) pending() []string {
	entries, err := p.store.LoadEntries(kindSavedLabels)
	if err != nil {
		klog.ErrorS(err, "Cannot load the saved image pins")
	}
	return slices.Collect(maps.Keys(entries))
}

// withClient calls f with a containerd client. It does nothing for other runtimes.
func (p pins) withClient(ctx context.Context, f func(context.Context, *local.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, pinsTimeout)
	defer cancel()
	c, err := p.connect(ctx)
	if unsupported(ctx, err) {
		klog.V(2).InfoS("The runtime does not support image pins", "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, c), c.Close())
}
