package source

import (
	"sync"
)

// latestValue is a channel in which a new value replaces an unreceived one. The zero value is ready for use.
type latestValue[T any] struct {
	once   sync.Once
	values chan T
}

func (l *latestValue[T]) channel() chan T {
	l.once.Do(func() { l.values = make(chan T, 1) })
	return l.values
}

func (l *latestValue[T]) put(v T) {
	for values := l.channel(); ; {
		select {
		case values <- v:
			return
		case <-values: // discard the stale value
		}
	}
}
