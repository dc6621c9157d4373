package runtime_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// spanKey is the context key of the parent span's name.
type spanKey struct{}

// tracer records each call with its parent span.
type tracer struct {
	mu    sync.Mutex // guards the fields below
	calls []string   // as "PullImage for web: ok"
	pulls []time.Duration
	sizes []int64
}

func (r *tracer) trace(ctx context.Context, op string) (traced context.Context, end func(error)) {
	caller, _ := ctx.Value(spanKey{}).(string)
	return ctx, func(err error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		outcome := "ok"
		if err != nil {
			outcome = "failed"
		}
		r.calls = append(r.calls, op+" for "+caller+": "+outcome)
	}
}

func (r *tracer) pulled(took time.Duration, sizeBytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pulls, r.sizes = append(r.pulls, took), append(r.sizes, sizeBytes)
}

func (r *tracer) count(call string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, c := range r.calls {
		if c == call {
			n++
		}
	}
	return n
}

// Calls inherit the caller's context values, including a shared pull that outlives its first caller.
func TestTrace(t *testing.T) {
	r := &tracer{}
	server := fakecri.Options{Images: []fakecri.Image{
		{Ref: "example/a:1", PullLatency: time.Minute, Size: 7 << 20},
		{Ref: "example/b:1", PullError: status.Error(codes.NotFound, "not found")},
	}}
	withFake(t, server, runtime.Options{Trace: r.trace, Pulled: r.pulled}, func(f fake) {
		var pullers sync.WaitGroup
		for _, caller := range []string{"first", "second"} {
			ctx := context.WithValue(f.Context(), spanKey{}, caller)
			pullers.Go(func() {
				_, err := f.pull(ctx, "example/a:1")
				require.NoError(f, err)
			})
			synctest.Wait()
		}
		pullers.Wait()
		require.Equal(f, 1, r.count("PullImage for first: ok"))
		require.Zero(f, r.count("PullImage for second: ok"))
		_, err := f.pull(context.WithValue(f.Context(), spanKey{}, "third"), "example/b:1")
		require.Error(f, err)
		require.Equal(f, 1, r.count("PullImage for third: failed"))
		require.Equal(f, []time.Duration{time.Minute}, r.pulls, "a shared pull is reported once, and a failed one is not reported")
		require.Equal(f, []int64{7 << 20}, r.sizes)
	})
}

// A shared pull inherits its first caller's context values, but not its cancellation.
func TestPullOutlivesFirstCaller(t *testing.T) {
	r := &tracer{}
	server := fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1", PullLatency: time.Minute}}}
	withFake(t, server, runtime.Options{Trace: r.trace}, func(f fake) {
		ctx, abort := context.WithCancel(context.WithValue(f.Context(), spanKey{}, "first"))
		first, second := make(chan error, 1), make(chan error, 1)
		go func() { _, err := f.pull(ctx, "example/a:1"); first <- err }()
		synctest.Wait()
		go func() { _, err := f.pull(f.Context(), "example/a:1"); second <- err }()
		synctest.Wait()
		abort()
		require.True(f, errors.Is(<-first, context.Canceled))
		require.NoError(f, <-second)
		require.Equal(f, 1, r.count("PullImage for first: ok"))
	})
}

// PullsWaiting counts the pulls blocked by the concurrency or rate limit.
func TestPullsWaiting(t *testing.T) {
	var images []fakecri.Image
	for _, ref := range []string{"example/a:1", "example/b:1", "example/c:1"} {
		images = append(images, fakecri.Image{Ref: ref, PullLatency: time.Minute})
	}
	withFake(t, fakecri.Options{Images: images}, runtime.Options{MaxParallelPulls: 1}, func(f fake) {
		require.Zero(f, f.PullsWaiting())
		var pullers sync.WaitGroup
		for _, image := range images {
			pullers.Go(func() {
				_, err := f.pull(f.Context(), image.Ref)
				require.NoError(f, err)
			})
		}
		var seen []int
		for range 3 {
			time.Sleep(time.Second)
			synctest.Wait()
			seen = append(seen, f.PullsWaiting())
			time.Sleep(time.Minute - time.Second)
		}
		pullers.Wait()
		require.Equal(f, []int{2, 1, 0}, seen)
	})
}
