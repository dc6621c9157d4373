package images

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/store"
)

// kindMarks is the kind under which the store keeps what is noted at the names of
// images that are being pulled.
const kindMarks = "ImageMarks"

// pinsTimeout bounds each look at what is noted at a name.
const pinsTimeout = 10 * time.Second

// pins keep what is noted at the name of an image, such as its pin, over the pulls of that
// name, which take it away. It is in the store before a pull begins, so that a crash in the
// middle of one loses nothing.
type pins struct {
	store   *store.Store
	connect func(context.Context) (*local.Client, error)
}

// save notes what the name has before a pull, and what it has not got back since
// the last one.
func (p pins) save(ctx context.Context, name string) {
	p.restore(ctx, name)
	var marks local.Marks
	err := p.with(ctx, func(ctx context.Context, c *local.Client) (err error) {
		marks, err = c.Marks(ctx, name)
		return err
	})
	if err == nil && len(marks) > 0 {
		err = p.store.PutNote(kindMarks, name, marks)
	}
	p.log(name, err)
}

// restore gives the name after a pull what it had before. What fails is done by
// the next pull of the name, or by the next agent.
func (p pins) restore(ctx context.Context, name string) {
	notes, err := p.store.LoadNotes(kindMarks)
	raw := notes[name]
	if err != nil || raw == nil {
		p.log(name, err)
		return
	}
	var marks local.Marks
	if err = json.Unmarshal(raw, &marks); err == nil {
		err = p.with(ctx, func(ctx context.Context, c *local.Client) error { return c.Restore(ctx, name, marks) })
	}
	if err == nil {
		err = p.store.SaveNotes(kindMarks, nil, []string{name})
	}
	p.log(name, err)
}

func (pins) log(name string, err error) {
	if err != nil {
		klog.ErrorS(err, "Cannot keep the pin of an image over its pull yet", "image", name)
	}
}

// leftover are the names whose pulls did not come to an end.
func (p pins) leftover() []string {
	notes, err := p.store.LoadNotes(kindMarks)
	if err != nil {
		klog.ErrorS(err, "Cannot look for pins that a pull took away")
	}
	var names []string
	for name := range notes {
		names = append(names, name)
	}
	return names
}

// with runs f with containerd, if that is what the runtime is.
func (p pins) with(ctx context.Context, f func(context.Context, *local.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, pinsTimeout)
	defer cancel()
	c, err := p.connect(ctx)
	if unsupported(ctx, err) {
		klog.V(2).InfoS("The runtime has no pins", "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, c), c.Close())
}
