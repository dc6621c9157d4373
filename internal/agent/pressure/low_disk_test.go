package pressure

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/node/eviction"
)

func TestOldImagesRaiseNothingAndCostNoLogs(t *testing.T) {
	for _, free := range []int64{gi - 1, gi / 4} {
		withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
			t.Helper()
			n.disk, e.CollectImages = free, e.PurgeImages
			e.ReclaimKeptLogs = func(string) (bool, error) { t.Error("the kept logs were removed"); return true, nil }
			e.SetLowDisks = func(low []eviction.LowDisk) { require.Empty(t, low) }
			require.NoError(t, e.synchronize(t.Context()))
			require.Empty(t, n.handled)
			require.Empty(t, e.Events.List())
		})
	}
}

func TestLowDiskIsPublishedUntilItClearlyRecovers(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		collections := 0
		e.CollectImages = func(context.Context) error { collections++; return nil }
		lowAt := func(free int64) []eviction.LowDisk {
			n.disk = free
			require.NoError(t, e.synchronize(t.Context()))
			return n.low
		}
		require.Empty(t, lowAt(gi))
		require.Equal(t, []eviction.LowDisk{{Path: "/var/lib/nodelet", FreeBytes: gi - 1, EvictionBytes: gi / 2}}, lowAt(gi-1))
		require.Len(t, lowAt(gi), 1)
		require.Empty(t, lowAt(gi+gi/10))
		require.Equal(t, 1, collections)
		require.Empty(t, n.handled)
	})
}

func TestLargeDisksAreJudgedByFreeBytes(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, _ *fakeNode) {
		t.Helper()
		e.Disk = &DiskRecovery{}
		e.Disk.imagesDir.Store(new("/images"))
		readings := eviction.Readings{
			eviction.NodeFS: {Available: 11 * gi, Capacity: 500 * gi}, eviction.ImageFS: {Available: 6 * gi, Capacity: 500 * gi},
		}
		require.Empty(t, e.evaluate(readings).Met)
		require.Equal(t, []eviction.LowDisk{{Path: "/images", FreeBytes: 6 * gi, EvictionBytes: 5 * gi}}, e.findLowDisks(readings))

		joinCluster(e)
		require.Len(t, e.evaluate(readings).Met, 2)
		require.Empty(t, e.findLowDisks(readings))
	})
}
