package host

import (
	"context"
	"sync"
)

// While returns a context that is canceled once holds returns false. holds is called repeatedly on another goroutine,
// so it must block until its result may change or its context is done. stop cancels the context and waits for holds.
func While(parent context.Context, holds func(context.Context) bool) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(parent)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for ctx.Err() == nil {
			if !holds(ctx) {
				cancel()
			}
		}
	})
	return ctx, func() {
		cancel()
		watcher.Wait()
	}
}
