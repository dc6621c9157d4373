package agent

import (
	"context"
	"maps"

	"nodelet.dev/nodelet/internal/podmanager"
)

// labelForwarder passes the Node's labels to the pod manager, which matches the selectors of static pods against them.
type labelForwarder struct {
	loop *syncLoop
	sent map[string]string
}

// update sends the labels if they have changed or the last attempt timed out.
func (f *labelForwarder) update(ctx context.Context, labels map[string]string) {
	if maps.Equal(labels, f.sent) {
		return
	}
	err := f.loop.Do(ctx, func(*podmanager.Manager) (podmanager.Event, error) {
		return podmanager.NodeLabelsChanged{Labels: labels}, nil
	})
	if err == nil {
		f.sent = labels
	}
}
