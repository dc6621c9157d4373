package images

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"
	corev1 "k8s.io/api/core/v1"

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
