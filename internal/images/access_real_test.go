package images

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime"
)

// accessFixture is an agent's image access control on a real containerd.
type accessFixture struct {
	t    *testing.T
	c    *testenv.Containerd
	path string
	s    *PullHooks
	stop func()

	runtime *runtime.Client
}

// start simulates an agent restart.
func (r *accessFixture) start() {
	r.t.Helper()
	db, err := store.Open(r.path)
	require.NoError(r.t, err)
	cfg := config.Default()
	cfg.ContainerRuntimeEndpoint = r.c.Endpoint()
	r.s = NewPullHooks(Options{
		Config: config.NewCurrent(cfg), Store: db, Objects: objects.NewCache(), Events: events.NewLog("nodelet", "edge"), Now: func() pod.Timestamp { return pod.Timestamp{} },
	})
	r.runtime = runtime.New(runtime.Options{RuntimeEndpoint: r.c.Endpoint(), Access: r.s})
	ctx, cancel := context.WithCancel(r.t.Context())
	errCh := make(chan error, 1)
	go func() { errCh <- r.runtime.Run(ctx) }()
	require.NoError(r.t, r.runtime.Connect(r.t.Context()))
	(&Manager{PullHooks: r.s, runtime: r.runtime}).recoverPulls(r.t.Context())
	r.stop = func() {
		cancel()
		require.NoError(r.t, <-errCh)
		require.NoError(r.t, db.Close())
	}
}

func (r *accessFixture) pull(ctx context.Context, image string, policy corev1.PullPolicy, auths ...runtime.Auth) (runtime.Image, error) {
	p := &corev1.Pod{Namespace: "shop", Name: "web", Spec: corev1.PodSpec{
		Containers: []corev1.Container{{Name: "main", Image: image, ImagePullPolicy: policy}},
	}}
	return r.runtime.PullImage(ctx, runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0], Auths: auths})
}

// TestRealImageAccess checks INV-18: an image pulled with a secret is denied to pods without it, even after a restart
// or a crash.
func TestRealImageAccess(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			c := testenv.ForTest(t, flavor)
			registry, err := testenv.NewRegistry(t.Context())
			require.NoError(t, err)
			defer func() { require.NoError(t, registry.Close()) }()
			private, crashed := registry.Address()+"/shop/private:1", registry.Address()+"/shop/crashed:1"
			for _, repository := range []string{"shop/private", "shop/crashed"} {
				image, err := testenv.Busybox(t.Context(), repository)
				require.NoError(t, err)
				_, err = registry.Push(t.Context(), repository+":1", image)
				require.NoError(t, err)
				registry.RequireAuth(repository, "user", "right")
			}
			secret := runtime.Auth{Username: "user", Password: "right", Source: "secret shop/mine", Secret: runtime.SecretID{Namespace: "shop", Name: "mine", UID: "1"}}
			wrongSecret := runtime.Auth{Username: "user", Password: "guess", Source: "secret bank/guess", Secret: runtime.SecretID{Namespace: "bank", Name: "guess", UID: "2"}}

			r := &accessFixture{t: t, c: c, path: filepath.Join(t.TempDir(), "state.db")}
			r.start()
			_, err = r.pull(t.Context(), testenv.BusyboxImage, corev1.PullNever)
			require.NoError(t, err, "a preloaded image needs no credentials")
			_, err = r.pull(t.Context(), private, corev1.PullIfNotPresent)
			require.Equal(t, pod.ClassUnauthorized, pod.ClassOf(err), "%v", err)
			first, err := r.pull(t.Context(), private, corev1.PullIfNotPresent, wrongSecret, secret)
			require.NoError(t, err)
			require.False(t, first.Present)

			check := func(t *testing.T, image string) {
				t.Helper()
				_, err := r.pull(t.Context(), image, corev1.PullNever)
				require.Equal(t, runtime.ReasonNeverPull, pod.ReasonOf(err, ""), "%v", err)
				require.ErrorContains(t, err, "pulled with credentials that this pod does not have")
				_, err = r.pull(t.Context(), image, corev1.PullIfNotPresent)
				require.Equal(t, pod.ClassUnauthorized, pod.ClassOf(err), "%v", err)
				_, err = r.pull(t.Context(), image, corev1.PullIfNotPresent, wrongSecret)
				require.Equal(t, pod.ClassUnauthorized, pod.ClassOf(err), "%v", err)
				again, err := r.pull(t.Context(), image, corev1.PullIfNotPresent, secret)
				require.NoError(t, err)
				require.True(t, again.Present)
			}
			check(t, private)
			r.stop()
			r.start()
			check(t, private)

			t.Run("a crash in the middle of a pull", func(t *testing.T) {
				// The agent dies after writing the intent, and containerd completes the pull.
				require.NoError(t, r.s.Pulling(t.Context(), crashed, ""))
				r.stop()
				raw := runtime.New(runtime.Options{RuntimeEndpoint: c.Endpoint()})
				ctx, cancel := context.WithCancel(t.Context())
				errCh := make(chan error, 1)
				go func() { errCh <- raw.Run(ctx) }()
				require.NoError(t, raw.Connect(t.Context()))
				p := &corev1.Container{Name: "main", Image: crashed}
				_, err := raw.PullImage(t.Context(), runtime.ImageRequest{Pod: &corev1.Pod{}, Container: p, Auths: []runtime.Auth{secret}})
				require.NoError(t, err)
				cancel()
				require.NoError(t, <-errCh)
				r.start()
				require.Empty(t, r.s.records.Interrupted())
				_, err = r.pull(t.Context(), crashed, corev1.PullIfNotPresent)
				require.Equal(t, pod.ClassUnauthorized, pod.ClassOf(err), "%v", err)
				again, err := r.pull(t.Context(), crashed, corev1.PullIfNotPresent, secret)
				require.NoError(t, err)
				require.False(t, again.Present, "a pod with credentials must pull again")
				check(t, crashed)
			})
			t.Run("imported image is available to all pods", func(t *testing.T) {
				image, err := testenv.Busybox(t.Context(), "shop/private")
				require.NoError(t, err)
				tag, err := name.NewTag(private)
				require.NoError(t, err)
				path := filepath.Join(t.TempDir(), "private.tar")
				require.NoError(t, tarball.WriteToFile(path, tag, image))
				file, err := os.Open(path)
				require.NoError(t, err)
				defer func() { require.NoError(t, file.Close()) }()
				client, err := local.Connect(t.Context(), c.Endpoint())
				require.NoError(t, err)
				defer func() { require.NoError(t, client.Close()) }()
				_, err = client.Import(t.Context(), file, local.ImportOptions{})
				require.NoError(t, err)
				imported, err := r.pull(t.Context(), private, corev1.PullNever)
				require.NoError(t, err)
				require.Equal(t, first.Ref, imported.Ref)
			})
			r.stop()
		})
	}
}
