package pleg

import (
	"context"

	"k8s.io/apimachinery/pkg/types"
)

// Lister is a runtime that sends its events on a channel.
//
// Deprecated: Use [Runtime].
type Lister interface {
	List(ctx context.Context) (Listing, error)
	Inspect(ctx context.Context, uid types.UID) (PodStatus, error)
	Events(ctx context.Context, hints chan<- Hint) error
}

// Hint is an event of a [Lister].
//
// Deprecated: Use [ContainerEvent].
type Hint struct {
	UID   types.UID
	ID    string
	Ended bool
}

// New returns a PLEG for a Lister.
//
// Deprecated: Use [NewEvented].
func New(lister Lister, o Options) *PLEG { return NewEvented(listerRuntime{lister}, o) }

type listerRuntime struct{ Lister }

func (r listerRuntime) ListPods(ctx context.Context) (map[types.UID]PodStatus, error) {
	return r.List(ctx)
}

func (r listerRuntime) WatchEvents(ctx context.Context, handle func(ContainerEvent)) error {
	hints, done := make(chan Hint, 256), make(chan error, 1)
	go func() { done <- r.Events(ctx, hints) }()
	forward := func(h Hint) { handle(ContainerEvent{UID: h.UID, ID: h.ID, Exited: h.Ended}) }
	for {
		select {
		case hint := <-hints:
			forward(hint)
		case err := <-done:
			for range len(hints) {
				forward(<-hints)
			}
			return err
		}
	}
}
