package host

import "sync/atomic"

// Broadcast wakes any number of waiters, and allocates nothing without them. The zero value is ready for use.
type Broadcast struct{ next atomic.Pointer[chan struct{}] }

// Next returns a channel that the next call of Notify closes.
func (b *Broadcast) Next() <-chan struct{} {
	for {
		if c := b.next.Load(); c != nil {
			return *c
		}
		b.next.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// Notify never blocks.
func (b *Broadcast) Notify() {
	if c := b.next.Swap(nil); c != nil {
		close(*c)
	}
}
