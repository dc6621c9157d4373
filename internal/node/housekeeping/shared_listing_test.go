package housekeeping

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// A worker that may already have changed its pod never gets the initial listing, which would be stale (INV-13).
func TestInitialListingIsNeverStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pods := map[types.UID]pod.Observation{"a": {TakenAt: time.Now()}}
		publishLater := func(a *InitialListing) {
			time.Sleep(listingStallTimeout / 2)
			a.publish(pods)
		}
		running := NewInitialListing()
		running.completedCalls.Add(1)
		go publishLater(running)
		require.Equal(t, pods, running.Wait(t.Context()), "a worker that starts during the listing receives it")
		require.Nil(t, running.Wait(t.Context()))

		stalled := NewInitialListing()
		require.Nil(t, stalled.Wait(t.Context()))
		go publishLater(stalled)
		defer time.Sleep(listingStallTimeout)
		require.Nil(t, stalled.Wait(t.Context()))
	})
}
