package pleg

import "sync"

// maxQueuedEvents bounds the queue. A relist replaces the events that do not fit.
const maxQueuedEvents = 1024

// queue passes work to Run's goroutine. Adding never blocks, because a slow subscriber stalls containerd's publishers.
type queue struct {
	ready Signal

	mu      sync.Mutex
	pending batch
}

// batch is the work for one iteration of Run.
type batch struct {
	events      []ContainerEvent
	completions []func() // result handlers, one for each finished runtime call
	relist      bool
}

func (q *queue) addEvent(event ContainerEvent) {
	q.mu.Lock()
	if len(q.pending.events) < maxQueuedEvents {
		q.pending.events = append(q.pending.events, event)
	} else {
		q.pending.relist = true
	}
	q.mu.Unlock()
	q.ready.Notify()
}

func (q *queue) addCompletion(complete func()) {
	q.mu.Lock()
	q.pending.completions = append(q.pending.completions, complete)
	q.mu.Unlock()
	q.ready.Notify()
}

func (q *queue) requestRelist() {
	q.mu.Lock()
	q.pending.relist = true
	q.mu.Unlock()
	q.ready.Notify()
}

func (q *queue) drain() batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	work := q.pending
	q.pending = batch{}
	return work
}
