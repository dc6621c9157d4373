package runtime_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Pulls that exceed the rate or concurrency limit wait rather than fail.
func TestPullQueue(t *testing.T) {
	var images []fakecri.Image
	for i := range 6 {
		images = append(images, fakecri.Image{Ref: fmt.Sprintf("example/%d:1", i), PullLatency: 10 * time.Second})
	}
	withFake(t, fakecri.Options{Images: images}, runtime.Options{MaxParallelPulls: 2, PullQPS: 1, PullBurst: 1}, func(f fake) {
		startedAt := time.Now()
		var pullers sync.WaitGroup
		for i := range images {
			pullers.Go(func() {
				image, err := f.pull(f.Context(), images[i].Ref)
				require.NoError(f, err)
				require.Equal(f, 10*time.Second, image.Took)
				require.LessOrEqual(f, image.Waited, 21*time.Second)
			})
		}
		pullers.Wait()
		// Two pulls of ten seconds run at a time, and the rate limit staggers them by one second.
		require.Equal(f, 31*time.Second, time.Since(startedAt))
		var starts []time.Duration
		for _, call := range f.server.Calls() {
			if call.RPC == "PullImage" {
				starts = append(starts, call.Began.Sub(startedAt))
			}
		}
		slices.Sort(starts)
		require.Equal(f, []time.Duration{0, time.Second, 10 * time.Second, 11 * time.Second, 20 * time.Second, 21 * time.Second}, starts)
	})
}

// A stalled pull does not block other pulls.
func TestStalledPull(t *testing.T) {
	images := []fakecri.Image{{Ref: "example/a:1", PullLatency: time.Hour}, {Ref: "example/b:1", PullLatency: 10 * time.Second}}
	pullStarted := func(_ string, stalled func()) func() {
		go func() { time.Sleep(time.Minute); stalled() }()
		return func() {}
	}
	withFake(t, fakecri.Options{Images: images}, runtime.Options{MaxParallelPulls: 1, PullStarted: pullStarted}, func(f fake) {
		var first sync.WaitGroup
		first.Go(func() {
			_, err := f.pull(f.Context(), images[0].Ref)
			require.NoError(f, err)
		})
		time.Sleep(time.Second)
		startedAt := time.Now()
		for range 2 { // releasing the slot is idempotent
			_, err := f.pull(f.Context(), images[1].Ref)
			require.NoError(f, err)
		}
		require.Equal(f, 79*time.Second, time.Since(startedAt))
		first.Wait()
	})
}

// Requests with the same image and credentials share a pull.
func TestPullShared(t *testing.T) {
	server := fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1", PullLatency: time.Minute}}}
	withFake(t, server, runtime.Options{}, func(f fake) {
		p := newPod("pulls", corev1.Container{Name: "main", Image: "example/a:1", ImagePullPolicy: corev1.PullAlways})
		var pullers sync.WaitGroup
		results := make([]error, 6)
		for i := range results {
			ctx, cancel := context.WithCancel(f.Context())
			defer cancel()
			if i == 0 {
				ctx, cancel = context.WithTimeout(f.Context(), time.Second)
				defer cancel()
			}
			request := runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]}
			if i == 5 {
				request.Auths = []runtime.Auth{{Username: "other-user"}}
			}
			pullers.Go(func() { _, results[i] = f.PullImage(ctx, request) })
			synctest.Wait()
		}
		pullers.Wait()
		require.Equal(f, pod.ClassDeadline, pod.ClassOf(results[0]))
		for _, err := range results[1:] {
			require.NoError(f, err)
		}
		require.Equal(f, 2, f.count("PullImage"), "one pull per set of credentials")

		// Once all callers cancel, the RPC is canceled and the next caller starts a new pull.
		ctx, cancel := context.WithTimeout(f.Context(), time.Second)
		defer cancel()
		startedAt := time.Now()
		_, err := f.pull(ctx, "example/a:1")
		require.Equal(f, pod.ClassDeadline, pod.ClassOf(err))
		_, err = f.pull(f.Context(), "example/a:1")
		require.NoError(f, err)
		require.Equal(f, time.Minute+time.Second, time.Since(startedAt))
	})
}
