package pleg

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQueueOverflowRequestsRelist(t *testing.T) {
	q := &NewEvented(nil, Options{}).queue
	for _, n := range []int{maxQueuedEvents + 1, maxQueuedEvents} {
		for range n {
			q.addEvent(ContainerEvent{UID: "a"})
		}
		work := q.drain()
		require.Len(t, work.events, maxQueuedEvents)
		require.Equal(t, n > maxQueuedEvents, work.relist)
	}
}
