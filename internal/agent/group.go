package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// group runs goroutines that share a context and stop together.
type group struct {
	ctx    context.Context //nolint:containedctx // it defines the group's lifetime
	cancel context.CancelFunc
	wait   sync.WaitGroup

	mu      sync.Mutex // guards failure
	failure error
}

func newGroup() *group {
	g := &group{}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// run starts a goroutine. An error cancels the group.
func (g *group) run(name string, task func(context.Context) error) {
	g.wait.Go(func() {
		if err := task(g.ctx); err != nil {
			g.mu.Lock()
			g.failure = errors.Join(g.failure, fmt.Errorf("%s: %w", name, err))
			g.mu.Unlock()
			g.cancel()
		}
	})
}

func (g *group) stop() error {
	g.cancel()
	g.wait.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failure
}
