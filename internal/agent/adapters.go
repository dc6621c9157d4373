package agent

import (
	"context"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/runtime"
)

// gcRuntime adapts the CRI client to the container garbage collector.
type gcRuntime struct{ *runtime.Client }

func (r gcRuntime) List(ctx context.Context) (map[types.UID]pod.Observation, error) {
	l, err := r.Client.List(ctx)
	return l.Pods, err
}

func newPLEG(client *runtime.Client, counts *metrics.Metrics) *pleg.PLEG {
	o := pleg.Defaults()
	o.Observe = counts.Relist
	return pleg.New(plegRuntime{client}, o)
}

// plegRuntime adapts the CRI client to the PLEG.
type plegRuntime struct{ *runtime.Client }

func (r plegRuntime) List(ctx context.Context) (pleg.Listing, error) {
	l, err := r.Client.List(ctx)
	return pleg.Listing(l.Pods), err
}

// Events translates hints.
func (r plegRuntime) Events(ctx context.Context, out chan<- pleg.Hint) error {
	if err := r.Connect(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	hints := make(chan runtime.Hint)
	ended := make(chan error, 1)
	go func() {
		ended <- r.Client.Events(ctx, hints)
		close(hints)
	}()
	for h := range hints {
		hint := pleg.Hint{UID: h.UID, ID: h.ID, Ended: h.What == runtime.HintStopped}
		select {
		case out <- hint:
		case <-ctx.Done():
			cancel()
		}
	}
	return <-ended
}
