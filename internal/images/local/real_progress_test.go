package local_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/images/pullprogress"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealPullProgress checks that progress never decreases, stops while the registry stalls, and reaches the image
// size.
func TestRealPullProgress(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, registry.Close()) }()
		// Two tags of one repository, that share the layer of busybox.
		var names []string
		sizes := map[string]int64{}
		for version, size := range []int{6 << 20, 3 << 20} {
			version := strconv.Itoa(version)
			image, err := testenv.LargeImage(t.Context(), version, size)
			require.NoError(t, err)
			name, err := registry.Push(t.Context(), "shop/big:"+version, image)
			require.NoError(t, err)
			m, err := image.Manifest()
			require.NoError(t, err)
			sizes[name] = m.Config.Size
			for _, l := range m.Layers {
				sizes[name] += l.Size
			}
			names = append(names, name)
		}
		registry.Throttle("shop/big", 2<<20)
		pulls := r.Pulls()
		since := map[string]time.Time{}
		errCh := make(chan error, len(names))
		pull := func(name string) {
			since[name] = time.Now()
			go func() {
				_, err := r.cri.PullImage(context.Background(), &runtimeapi.PullImageRequest{Image: &runtimeapi.ImageSpec{Image: name}})
				errCh <- err
			}()
		}
		seen := map[string]pullprogress.Sample{}
		partialSamples := map[string]int{} // samples with partial progress
		resumed := false                   // the runtime may restart a blob
		watch := func(until func() bool) {
			for deadline := time.Now().Add(testTimeout); !until(); time.Sleep(20 * time.Millisecond) {
				require.True(t, time.Now().Before(deadline), "%+v", seen)
				states, err := pulls.Poll(t.Context(), since)
				require.NoError(t, err)
				for name, s := range states {
					require.Equal(t, sizes[name], s.TotalBytes)
					if !resumed {
						require.GreaterOrEqual(t, s.DoneBytes, seen[name].DoneBytes, name)
					}
					require.LessOrEqual(t, s.DoneBytes, s.TotalBytes)
					if s.Receiving && s.DoneBytes > seen[name].DoneBytes {
						partialSamples[name]++
					}
					seen[name] = s
				}
			}
		}
		pull(names[0])
		watch(func() bool { return partialSamples[names[0]] > 1 })
		pull(names[1])
		watch(func() bool { return partialSamples[names[0]] > 2 && partialSamples[names[1]] > 1 })
		registry.Stall("shop/big")
		time.Sleep(time.Second) // for data in flight
		watch(func() bool { return true })
		var before map[string]pullprogress.Sample
		for range 3 {
			states, err := pulls.Poll(t.Context(), since)
			require.NoError(t, err)
			if before != nil {
				require.Equal(t, before, states)
			}
			before = states
			require.True(t, states[names[0]].Receiving || states[names[1]].Receiving)
		}
		registry.Throttle("shop/big", 0)
		registry.Resume("shop/big")
		resumed = true
		watch(func() bool { return len(errCh) == len(names) })
		for range names {
			require.NoError(t, <-errCh)
		}
		states, err := pulls.Poll(t.Context(), since)
		require.NoError(t, err)
		for _, name := range names {
			require.Equal(t, pullprogress.Sample{DoneBytes: sizes[name], TotalBytes: sizes[name]}, states[name])
		}
		states, err = pulls.Poll(t.Context(), nil)
		require.NoError(t, err)
		require.Empty(t, states)
	})
}
