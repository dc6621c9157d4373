package housekeeping

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// TestAdoption checks INV-13: a caller that may have acted never gets the inventory.
func TestAdoption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pods := map[types.UID]pod.Observation{"a": {TakenAt: time.Now()}}
		publishLater := func(a *InitialListing) {
			time.Sleep(listingStallTimeout / 2)
			a.publish(pods)
		}
		running := NewInitialListing()
		running.completedCalls.Add(1)
		go publishLater(running)
		require.Equal(t, pods, running.Wait(t.Context()), "a worker may start after the inventory")
		require.Nil(t, running.Wait(t.Context()))

		stalled := NewInitialListing()
		require.Nil(t, stalled.Wait(t.Context()))
		go publishLater(stalled)
		defer time.Sleep(listingStallTimeout)
		require.Nil(t, stalled.Wait(t.Context()))
	})
}
