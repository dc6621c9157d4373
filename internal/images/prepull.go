package images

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

// PrepullState is what is known of one image of the list.
type PrepullState struct {
	Image string `json:"image"`
	// State is waiting, pulling, pulled or failed.
	State string `json:"state"`
	// Message is why it failed, and NextTry when it is tried again.
	Message string    `json:"message,omitempty"`
	NextTry time.Time `json:"nextTry,omitzero"`
}

// prepullOptions say how a Puller works. All of them are needed.
type prepullOptions struct {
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

// Prepuller pulls the images of a list. Run owns all fields but those under mu.
type Prepuller struct {
	o    prepullOptions
	list []*prepullEntry

	mu     sync.Mutex // guards states
	states []PrepullState
}

// prepullEntry is one image of the list.
type prepullEntry struct {
	image   string
	known   bool // it was here once
	due     time.Time
	wait    time.Duration
	state   string
	failure string
}

// newPrepuller returns a Puller.
func newPrepuller(o prepullOptions) *Prepuller { return &Prepuller{o: o} }

// States returns what is known of the images, in the order of the list.
func (p *Prepuller) States() []PrepullState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.states)
}

// Run works until ctx ends.
func (p *Prepuller) Run(ctx context.Context) error {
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
func (p *Prepuller) adopt(now time.Time) {
	var list []*prepullEntry
	for _, image := range p.o.Images() {
		at := slices.IndexFunc(p.list, func(e *prepullEntry) bool { return e.image == image })
		if at < 0 {
			list = append(list, &prepullEntry{image: image, due: now, state: Waiting})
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
func (p *Prepuller) next(now time.Time) (*prepullEntry, time.Duration) {
	wait := lookAgain
	var first *prepullEntry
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

func (p *Prepuller) pull(ctx context.Context, e *prepullEntry) {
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
func (p *Prepuller) show() {
	states := make([]PrepullState, 0, len(p.list))
	for _, e := range p.list {
		s := PrepullState{Image: e.image, State: e.state, Message: e.failure}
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
