package prepull

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Times of a Puller.
const (
	backoffMin = 10 * time.Second // of an image that did not come, as for those of pods
	backoffMax = 5 * time.Minute
	lookAgain  = 10 * time.Minute // for an image that is here: somebody may have removed it
	standBack  = time.Second      // while pods wait for their pulls
)

// The states of an image.
const (
	Waiting = "waiting"
	Pulling = "pulling"
	Here    = "pulled"
	Failed  = "failed"
)

// State is what is known of one image of the list.
type State struct {
	Image string `json:"image"`
	// State is waiting, pulling, pulled or failed.
	State string `json:"state"`
	// Message is why it failed, and NextTry when it is tried again.
	Message string    `json:"message,omitempty"`
	NextTry time.Time `json:"nextTry,omitzero"`
}

// Options say how a Puller works. All of them are needed.
type Options struct {
	// Images returns the list that is in force.
	Images func() []string
	// Changed has a token when the list is another one.
	Changed <-chan struct{}
	// MayPull reports whether an image may be pulled now: no pull of a pod would have to
	// wait longer for it.
	MayPull func(image string) bool
	// Pull makes sure that an image is here. fresh says that it is asked for since
	// the agent started or the list changed; else it is only pulled if it is missing.
	// pulled says that something was pulled.
	Pull func(ctx context.Context, image string, fresh bool) (pulled bool, err error)
	// Done and Missed are told of the outcome.
	Done   func(image string)
	Missed func(image string, err error)
	// Shown is called when States may return something else than before.
	Shown func()
}

// Puller pulls the images of a list. Run owns all fields but those under mu.
type Puller struct {
	o    Options
	list []*entry

	mu     sync.Mutex // guards states
	states []State
}

// entry is one image of the list.
type entry struct {
	image   string
	known   bool // it was here once
	due     time.Time
	wait    time.Duration
	state   string
	failure string
}

// New returns a Puller.
func New(o Options) *Puller { return &Puller{o: o} }

// States returns what is known of the images, in the order of the list.
func (p *Puller) States() []State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.states)
}

// Run works until ctx ends.
func (p *Puller) Run(ctx context.Context) error {
	p.adopt(time.Now())
	for ctx.Err() == nil {
		next, wait := p.next(time.Now())
		if next != nil {
			p.pull(ctx, next)
			continue
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-p.o.Changed:
			p.adopt(time.Now())
		case <-timer.C:
		}
		timer.Stop()
	}
	return nil
}

// adopt takes the list that is in force. What stays on it keeps its state, but
// what failed is tried at once: credentials may have come with the list.
func (p *Puller) adopt(now time.Time) {
	var list []*entry
	for _, image := range p.o.Images() {
		at := slices.IndexFunc(p.list, func(e *entry) bool { return e.image == image })
		if at < 0 {
			list = append(list, &entry{image: image, due: now, state: Waiting})
			continue
		}
		old := p.list[at]
		if old.state == Failed {
			old.due, old.wait = now, 0
		}
		list = append(list, old)
	}
	p.list = list
	p.show()
}

// next returns the image that is due first of those that may be pulled, or how long to
// wait for one.
func (p *Puller) next(now time.Time) (*entry, time.Duration) {
	wait := lookAgain
	var first *entry
	for _, e := range p.list {
		switch {
		case e.due.After(now):
			wait = min(wait, e.due.Sub(now))
		case !p.o.MayPull(e.image):
			wait = min(wait, standBack)
		case first == nil || e.due.Before(first.due):
			first = e
		}
	}
	return first, max(wait, time.Millisecond)
}

func (p *Puller) pull(ctx context.Context, e *entry) {
	if e.state == Waiting {
		e.state = Pulling
		p.show()
	}
	pulled, err := p.o.Pull(ctx, e.image, !e.known)
	if ctx.Err() != nil {
		return
	}
	now := time.Now()
	switch {
	case err != nil:
		e.wait = min(max(2*e.wait, backoffMin), backoffMax)
		e.state, e.failure, e.due = Failed, err.Error(), now.Add(e.wait)
		p.o.Missed(e.image, err)
	default:
		if pulled {
			p.o.Done(e.image)
		}
		e.known, e.wait, e.state, e.failure, e.due = true, 0, Here, "", now.Add(lookAgain)
	}
	p.show()
}

// show publishes the states.
func (p *Puller) show() {
	states := make([]State, 0, len(p.list))
	for _, e := range p.list {
		s := State{Image: e.image, State: e.state, Message: e.failure}
		if e.state == Failed {
			s.NextTry = e.due
		}
		states = append(states, s)
	}
	p.mu.Lock()
	p.states = states
	p.mu.Unlock()
	p.o.Shown()
}
