package runtime_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime"
)

func registryWith(t *testing.T, refs ...string) *testenv.Registry {
	t.Helper()
	registry, err := testenv.NewRegistry(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, registry.Close()) })
	for _, ref := range refs {
		image, err := testenv.Busybox(t.Context(), ref)
		require.NoError(t, err)
		_, err = registry.Push(t.Context(), ref, image)
		require.NoError(t, err)
	}
	return registry
}

func (r realClient) pull(ctx context.Context, image string, policy corev1.PullPolicy, auths ...runtime.Auth) (runtime.Image, error) {
	p := newPod("pulls", corev1.Container{Name: "main", Image: image, ImagePullPolicy: policy})
	return r.PullImage(ctx, runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0], Auths: auths})
}

func TestRealPullPolicies(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			ctx := t.Context()
			registry := registryWith(t, "shop/web:1", "shop/web:latest")
			web := registry.Address() + "/shop/web"

			_, err := r.pull(ctx, web+":1", corev1.PullNever)
			require.Equal(t, runtime.ReasonNeverPull, pod.ReasonOf(err, ""))
			require.Zero(t, registry.Pulls("shop/web:1"))

			first, err := r.pull(ctx, web+":1", corev1.PullIfNotPresent)
			require.NoError(t, err)
			require.False(t, first.Present)
			require.Positive(t, first.SizeBytes)
			require.Positive(t, first.Took)
			require.Equal(t, 1, registry.Pulls("shop/web:1"))

			second, err := r.pull(ctx, web+":1", "")
			require.NoError(t, err)
			require.True(t, second.Present)
			require.Equal(t, first.Ref, second.Ref)
			require.Equal(t, 1, registry.Pulls("shop/web:1"))
			_, err = r.pull(ctx, web+":1", corev1.PullNever)
			require.NoError(t, err)

			_, err = r.pull(ctx, web+":1", corev1.PullAlways)
			require.NoError(t, err)
			require.Equal(t, 2, registry.Pulls("shop/web:1"))

			for range 2 { // the implicit latest tag is always pulled
				_, err = r.pull(ctx, web, "")
				require.NoError(t, err)
			}
			require.Equal(t, 2, registry.Pulls("shop/web:latest"))
		})
	}
}

// Failures that need different fixes have different error classes.
func TestRealPullErrors(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			registry := registryWith(t, "shop/private:1", "shop/hidden:1")
			registry.RequireAuth("shop/private", "user", "secret")
			registry.Hide("shop/hidden")
			var listen net.ListenConfig
			closed, err := listen.Listen(t.Context(), "tcp", "127.0.0.1:0")
			require.NoError(t, err)
			closedAddress := closed.Addr().String()
			require.NoError(t, closed.Close())

			for _, test := range []struct {
				name, image, reason string
				class               pod.Class
			}{
				{"no such repository", registry.Address() + "/shop/absent:1", runtime.ReasonPull, pod.ClassNotFound},
				{"no such manifest", registry.Address() + "/shop/hidden:1", runtime.ReasonPull, pod.ClassNotFound},
				{"credentials required", registry.Address() + "/shop/private:1", runtime.ReasonPull, pod.ClassUnauthorized},
				{"unreachable", closedAddress + "/shop/web:1", runtime.ReasonRegistry, pod.ClassUnavailable},
				{"no such host", "registry.invalid/shop/web:1", runtime.ReasonRegistry, pod.ClassUnavailable},
				{"bad name", "Shop//web:1", runtime.ReasonInvalidImage, pod.ClassInvalid},
			} {
				t.Run(test.name, func(t *testing.T) {
					_, err := r.pull(t.Context(), test.image, corev1.PullAlways)
					require.Equal(t, test.class, pod.ClassOf(err), "%v", err)
					require.Equal(t, test.reason, pod.ReasonOf(err, ""), "%v", err)
					require.Contains(t, err.Error(), test.image)
				})
			}
			_, err = r.pull(t.Context(), registry.Address()+"/shop/private:1", corev1.PullAlways, runtime.Auth{Username: "user", Password: "secret"})
			require.NoError(t, err)
		})
	}
}

// Concurrent callers share one pull, which survives the cancellation of one of them.
func TestRealPullShared(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			registry := registryWith(t, "shop/big:1")
			registry.Stall("shop/big")
			image := registry.Address() + "/shop/big:1"
			firstCtx, abort := context.WithCancel(t.Context())
			const callers = 5
			errs := make([]error, callers)
			var pullers sync.WaitGroup
			canceled := make(chan struct{})
			for i := range callers {
				ctx := t.Context()
				if i == 0 {
					ctx = firstCtx
				}
				pullers.Go(func() {
					_, errs[i] = r.pull(ctx, image, corev1.PullIfNotPresent)
					if i == 0 {
						close(canceled)
					}
				})
				require.Eventually(t, func() bool { return r.Waiting(image) == i+1 }, waitTimeout, time.Millisecond)
			}
			abort()
			<-canceled
			registry.Resume("shop/big")
			pullers.Wait()
			require.Equal(t, pod.ClassCancelled, pod.ClassOf(errs[0]), "%v", errs[0])
			for _, err := range errs[1:] {
				require.NoError(t, err)
			}
			require.Equal(t, 1, registry.Pulls("shop/big:1"))
		})
	}
}

// A pull is canceled with its last caller, and the next caller starts a new one.
func TestRealPullAbandoned(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			registry := registryWith(t, "shop/big:1")
			registry.Stall("shop/big")
			image := registry.Address() + "/shop/big:1"
			ctx, abort := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() {
				_, err := r.pull(ctx, image, corev1.PullIfNotPresent)
				ended <- err
			}()
			require.Eventually(t, func() bool { return registry.Pulls("shop/big:1") == 1 }, waitTimeout, time.Millisecond)
			r.calls.take()
			abort()
			require.Equal(t, pod.ClassCancelled, pod.ClassOf(<-ended))
			// The call to the runtime returns though the registry still stalls.
			seen := map[string]int{}
			require.Eventually(t, func() bool {
				for op, n := range r.calls.take() {
					seen[op] += n
				}
				return seen["PullImage"] == 1
			}, waitTimeout, time.Millisecond)
			registry.Resume("shop/big")
			_, err := r.pull(t.Context(), image, corev1.PullIfNotPresent)
			require.NoError(t, err)
		})
	}
}
