package images

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealHoldTag checks that the move of a followed tag waits for its holders, and ends only when CRI knows of the move. A container
// that is created during a move runs the files of another build than it reports.
func TestRealHoldTag(t *testing.T) {
	needs.Isolation(t)
	const tag = "nodelet.local/web:latest"
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			ctx := t.Context()
			r := &accessFixture{t: t, c: testenv.ForTest(t, flavor), path: filepath.Join(t.TempDir(), "state.db")}
			r.start()
			defer r.stop()
			m := &Manager{PullHooks: r.s, Followed: func() []string { return []string{tag} }, tagHolds: semaphore.NewWeighted(allTagHolds)}
			image, err := testenv.Busybox(ctx, "new")
			require.NoError(t, err)
			require.NoError(t, r.c.Import(ctx, map[string]v1.Image{tag: image}))
			good, err := m.ReadTag(ctx, testenv.BusyboxImage)
			require.NoError(t, err)
			newest, err := m.ReadTag(ctx, tag)
			require.NoError(t, err)
			p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{
				{Name: "follower", Image: tag + "@" + newest.Digest}, {Name: "other", Image: testenv.BusyboxImage},
			}}}

			release, err := m.HoldTag(ctx, p, "follower")
			require.NoError(t, err)
			briefly, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			moved, err := m.MoveTag(briefly, tag, good.ID)
			require.ErrorIs(t, err, context.DeadlineExceeded, "a move waits for the creation of a follower")
			require.False(t, moved)
			release()

			release, err = m.HoldTag(ctx, p, "other") // delays no move
			require.NoError(t, err)
			defer release()
			for i := range 40 {
				id := []string{good.ID, newest.ID}[i%2]
				moved, err := m.MoveTag(ctx, tag, id)
				require.NoError(t, err)
				require.True(t, moved)
				shown, err := r.runtime.ImageRef(ctx, tag)
				require.NoError(t, err)
				require.Equal(t, id, shown, "CRI knows of move %d when the move ends", i)
			}
		})
	}
}

type silentObserver struct{}

func (silentObserver) BeginPull(ctx context.Context, _ *corev1.Pod, _ *corev1.Container) (context.Context, func(), func(error)) {
	return ctx, func() {}, func(error) {}
}

// TestRealPodSkipsRestoredTag starts a pod on a new machine, while the install archive restores its followed tag.
func TestRealPodSkipsRestoredTag(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			ctx, dir := t.Context(), t.TempDir()
			r := &accessFixture{t: t, c: testenv.ForTest(t, flavor), path: filepath.Join(t.TempDir(), "state.db")}
			r.start()
			defer r.stop()
			registry, err := testenv.NewRegistry(ctx)
			require.NoError(t, err)
			defer func() { require.NoError(t, registry.Close()) }()
			build := func(version string) (image v1.Image, id, digest string) {
				image, err := testenv.Busybox(ctx, version)
				require.NoError(t, err)
				manifest, err := image.Manifest()
				require.NoError(t, err)
				hash, err := image.Digest()
				require.NoError(t, err)
				return image, manifest.Config.Digest.String(), hash.String()
			}
			installed, installedID, _ := build("installed")
			good, goodID, proven := build("good")
			tag, err := registry.Push(ctx, "web:stable", good)
			require.NoError(t, err)
			file, err := os.Create(filepath.Join(dir, "install.tar"))
			require.NoError(t, err)
			require.NoError(t, errors.Join(testenv.WriteArchive(file, map[string]v1.Image{tag: installed}), file.Close()))
			r.s.archives = r.s.newArchives(dir)
			var running errgroup.Group
			runCtx, stop := context.WithCancel(ctx)
			running.Go(func() error { return r.s.archives.Run(runCtx) })
			defer func() { stop(); require.NoError(t, running.Wait()) }()

			m := New(r.s, r.runtime, cache.New(), metrics.New(metrics.Options{}), silentObserver{}, nil)
			m.Followed = func() []string { return []string{tag} }
			m.ProvenDigest = func(_ string, onNode local.Tagged) string {
				require.NotZero(t, onNode.RestoredFrom, "the pod waits for the archive")
				return proven
			}
			p := &corev1.Pod{Namespace: "shop", Name: "web", Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: tag}}}}
			start := func() string {
				image, err := m.PullImage(ctx, p, &p.Spec.Containers[0], func() {})
				require.NoError(t, err)
				return image.Ref
			}
			require.Equal(t, goodID, start())
			_, _, proven = build("withdrawn")
			require.Equal(t, installedID, start(), "an old build is better than none")
		})
	}
}
