package images

import (
	"context"
	"slices"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
)

// Intervals of the prepuller.
const (
	prepullBackoffMin = 10 * time.Second // after a failed pull, as for pods
	prepullBackoffMax = 5 * time.Minute
	prepullRecheck    = 10 * time.Minute // a pulled image may have been removed
	prepullDeferDelay = time.Second      // while pods wait for their pulls
)

// Values of PrepullState.State.
const (
	prepullWaiting = "waiting"
	prepullPulling = "pulling"
	prepullPulled  = "pulled"
	prepullFailed  = "failed"
)

// prepuller pulls images before pods need them. All exported fields are required. Run owns the others, except states.
type prepuller struct {
	// Images returns the current list.
	Images func() []string
	// Changed signals a change of the list.
	Changed <-chan struct{}
	// Concurrent reports whether a pod's update waits for an image. Such pulls run concurrently, the others one at a time.
	Concurrent func(image string) bool
	// MayPull reports whether any other image can be pulled now without delaying a pod's pull.
	MayPull func() bool
	// Pull ensures that an image is present, and reports whether it pulled. firstPull is true until the first success
	// since the agent started or the image was listed; after that, only a missing image is pulled.
	Pull func(ctx context.Context, image string, firstPull bool) (pulled bool, err error)
	// OnPulled and OnFailed are called after a successful and a failed pull.
	OnPulled func(image string)
	OnFailed func(image string, err error)
	// OnStateChange is called when the result of States may have changed.
	OnStateChange func()

	list []*prepullEntry
	// results receives one value per running pull. serial means that a non-concurrent pull is running.
	results chan prepullResult
	running int
	serial  bool

	mu     sync.Mutex // guards states
	states []agentapi.PrepullState
}

// prepullEntry is one image of the list.
type prepullEntry struct {
	image     string
	succeeded bool // Pull has succeeded before
	due       time.Time
	failures  int
	state     string
	failure   error
	cancel    context.CancelFunc // nil unless a pull is running
}

type prepullResult struct {
	entry          *prepullEntry
	serial, pulled bool
	err            error
}

// States returns the state of each image, in list order.
func (p *prepuller) States() []agentapi.PrepullState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.states)
}

// Run pulls images until ctx is done.
func (p *prepuller) Run(ctx context.Context) error {
	p.results = make(chan prepullResult)
	p.reload(time.Now())
	for ctx.Err() == nil {
		next, wait := p.next(time.Now())
		if next != nil {
			p.start(ctx, next)
			continue
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case r := <-p.results:
			p.finish(ctx, r)
		case <-p.Changed:
			p.reload(time.Now())
		case <-timer.C:
		}
		timer.Stop()
	}
	for p.running > 0 {
		p.finish(ctx, <-p.results)
	}
	return nil
}

// reload loads the current list. Existing entries keep their state, but failed ones are retried immediately,
// because the credentials may have changed too.
func (p *prepuller) reload(now time.Time) {
	var list []*prepullEntry
	for _, image := range p.Images() {
		at := slices.IndexFunc(p.list, func(e *prepullEntry) bool { return e.image == image })
		if at < 0 {
			list = append(list, &prepullEntry{image: image, due: now, state: prepullWaiting})
			continue
		}
		old := p.list[at]
		if old.state == prepullFailed {
			old.due, old.failures = now, 0
		}
		list = append(list, old)
	}
	for _, e := range p.list {
		if e.cancel != nil && !slices.Contains(list, e) {
			e.cancel()
		}
	}
	p.list = list
	p.publish()
}

// next returns the most overdue image that may be pulled, or else how long to wait.
func (p *prepuller) next(now time.Time) (*prepullEntry, time.Duration) {
	wait := prepullRecheck
	var first *prepullEntry
	for _, e := range p.list {
		switch {
		case e.cancel != nil:
		case e.due.After(now):
			wait = min(wait, e.due.Sub(now))
		case p.Concurrent(e.image):
			return e, 0
		case p.serial:
		case !p.MayPull():
			wait = min(wait, prepullDeferDelay)
		case first == nil || e.due.Before(first.due):
			first = e
		}
	}
	return first, max(wait, time.Millisecond)
}

func (p *prepuller) start(ctx context.Context, e *prepullEntry) {
	if e.state == prepullWaiting {
		e.state = prepullPulling
		p.publish()
	}
	r, firstPull := prepullResult{entry: e, serial: !p.Concurrent(e.image)}, !e.succeeded
	ctx, e.cancel = context.WithCancel(ctx)
	p.running++
	p.serial = p.serial || r.serial
	go func() {
		r.pulled, r.err = p.Pull(ctx, e.image, firstPull)
		p.results <- r
	}()
}

func (p *prepuller) finish(ctx context.Context, r prepullResult) {
	e, err := r.entry, r.err
	e.cancel()
	p.running--
	e.cancel, p.serial = nil, p.serial && !r.serial
	if ctx.Err() != nil || !slices.Contains(p.list, e) {
		return
	}
	now := time.Now()
	switch {
	case err != nil:
		e.failures++
		e.state, e.failure, e.due = prepullFailed, err, now.Add(backoff.Delay(e.failures, prepullBackoffMin, prepullBackoffMax))
		p.OnFailed(e.image, err)
	default:
		if r.pulled {
			p.OnPulled(e.image)
		}
		e.succeeded, e.failures, e.state, e.failure, e.due = true, 0, prepullPulled, nil, now.Add(prepullRecheck)
	}
	p.publish()
}

func (p *prepuller) publish() {
	states := make([]agentapi.PrepullState, 0, len(p.list))
	for _, e := range p.list {
		s := agentapi.PrepullState{Image: e.image, State: e.state}
		if e.failure != nil {
			s.Message, s.Cause = e.failure.Error(), pod.CauseOf(e.failure)
		}
		if e.state == prepullFailed {
			s.NextTry = e.due
		}
		states = append(states, s)
	}
	p.mu.Lock()
	p.states = states
	p.mu.Unlock()
	p.OnStateChange()
}
