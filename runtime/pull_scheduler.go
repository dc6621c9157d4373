package runtime

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// pullKey identifies the requests that can share a pull.
type pullKey struct {
	image string
	auth  Auth
}

// sharedPull is one pull that one or more callers wait for.
type sharedPull struct {
	key       pullKey
	done      chan struct{} // closed when image and err are set
	abandoned chan struct{} // closed when the last waiter leaves
	waiters   int           // guarded by pullScheduler.mu
	prePull   bool          // exempt from the limits; see Client.PrePullImage

	callerCtx context.Context //nolint:containedctx // the first caller's context, used only for its values

	image Image
	err   error
}

// pullFunc performs a pull. pullCtx is cancelled when the pull is abandoned, and ctx only at shutdown.
type pullFunc func(ctx, pullCtx context.Context, p *sharedPull) (Image, error)

// pullScheduler deduplicates pulls and limits their concurrency and rate. Unlike singleflight, it runs a pull
// independently of its first caller's context.
type pullScheduler struct {
	ready   func(context.Context) error // fails until the runtime is connected; run starts only then
	sem     *semaphore.Weighted
	limiter *rate.Limiter
	waiting atomic.Int64  // pulls blocked in acquire
	wake    chan struct{} // signals that queue is not empty
	stopped chan struct{} // closed when run stops starting pulls

	mu     sync.Mutex
	active map[pullKey]*sharedPull
	queue  []*sharedPull
}

func newPullScheduler(ready func(context.Context) error, o Options) *pullScheduler {
	return &pullScheduler{
		ready:   ready,
		sem:     semaphore.NewWeighted(int64(o.MaxParallelPulls)),
		limiter: rate.NewLimiter(pullRate(o.PullQPS, o.PullBurst)),
		wake:    make(chan struct{}, 1),
		stopped: make(chan struct{}),
		active:  map[pullKey]*sharedPull{},
	}
}

// run starts queued pulls until ctx is done, then waits for them.
func (s *pullScheduler) run(ctx context.Context, pull pullFunc) {
	var running sync.WaitGroup
	for {
		select {
		case <-ctx.Done():
			close(s.stopped)
			running.Wait()
			return
		case <-s.wake:
			for _, p := range s.take() {
				running.Go(func() { s.execute(ctx, p, pull) })
			}
		}
	}
}

// join adds a waiter to the pull for key, and queues the pull if it is new.
func (s *pullScheduler) join(ctx context.Context, key pullKey, prePull bool) *sharedPull {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found, ok := s.active[key]; ok {
		found.waiters++
		return found
	}
	created := &sharedPull{key: key, done: make(chan struct{}), abandoned: make(chan struct{}), waiters: 1, prePull: prePull, callerCtx: ctx}
	s.active[key] = created
	s.queue = append(s.queue, created)
	host.Notify(s.wake)
	return created
}

// leave removes a waiter. When the last waiter leaves, the pull is cancelled, so the next caller starts a new pull.
func (s *pullScheduler) leave(p *sharedPull) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.waiters--
	if p.waiters > 0 {
		return
	}
	if s.active[p.key] == p {
		delete(s.active, p.key)
	}
	close(p.abandoned)
}

// take empties the queue.
func (s *pullScheduler) take() []*sharedPull {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.queue
	s.queue = nil
	return queue
}

// finish publishes the result of a pull.
func (s *pullScheduler) finish(p *sharedPull, image Image, err error) {
	s.mu.Lock()
	if s.active[p.key] == p {
		delete(s.active, p.key)
	}
	s.mu.Unlock()
	p.image, p.err = image, err
	close(p.done)
}

// pull starts or joins a pull and waits for its result.
func (s *pullScheduler) pull(ctx context.Context, key pullKey, prePull bool) (Image, error) {
	if err := s.ready(ctx); err != nil {
		return Image{}, err
	}
	p := s.join(ctx, key, prePull)
	defer s.leave(p)
	select {
	case <-p.done:
		return p.image, p.err
	case <-ctx.Done():
		return Image{}, wrapError(ctx.Err(), ReasonPull, "wait for the pull of image %q", key.image)
	case <-s.stopped:
		return Image{}, pod.Errorf(pod.ClassCancelled, ReasonPull, "cannot pull image %q: nodelet is stopping", key.image)
	}
}

// execute runs one pull until it finishes or is abandoned.
func (s *pullScheduler) execute(runCtx context.Context, p *sharedPull, pull pullFunc) {
	ctx, cancel := context.WithCancel(runCtx)
	var watch sync.WaitGroup
	watch.Go(func() {
		select {
		case <-p.abandoned:
			cancel()
		case <-ctx.Done():
		}
	})
	image, err := pull(runCtx, valuesContext{ctx, p.callerCtx}, p)
	cancel()
	watch.Wait()
	s.finish(p, image, err)
}

func (s *pullScheduler) setRate(qps float64, burst int) {
	limit, burst := pullRate(qps, burst)
	s.limiter.SetLimit(limit)
	s.limiter.SetBurst(burst)
}

// acquire waits for the concurrency limit and for the rate limiter. release is idempotent. If the image is already present,
// the pull bypasses the concurrency limit: such a pull usually downloads nothing, and a restart may be waiting for it.
func (s *pullScheduler) acquire(ctx context.Context, p *sharedPull, isPresent bool) (release func(), err error) {
	if p.prePull {
		return func() {}, nil
	}
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	if isPresent {
		return func() {}, s.limiter.Wait(ctx)
	}
	if err := s.sem.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	if err := s.limiter.Wait(ctx); err != nil {
		s.sem.Release(1)
		return nil, err
	}
	return sync.OnceFunc(func() { s.sem.Release(1) }), nil
}

func pullRate(qps float64, burst int) (limit rate.Limit, tokens int) {
	limit = rate.Inf
	if qps > 0 {
		limit = rate.Limit(qps)
	}
	if burst <= 0 {
		burst = max(1, int(2*qps))
	}
	return limit, burst
}

// valuesContext adds a caller's values, such as its trace, to a context with a different lifetime.
type valuesContext struct {
	context.Context //nolint:containedctx // it implements Context

	caller context.Context //nolint:containedctx // for its values
}

func (c valuesContext) Value(key any) any {
	if v := c.Context.Value(key); v != nil {
		return v
	}
	return c.caller.Value(key)
}
