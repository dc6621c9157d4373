package images

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

func TestOnlyOldAndUnneededDownloadsExpire(t *testing.T) {
	const old = unneededDownloadAge + time.Second
	needed := []string{"a:1", "b", "d:1@sha256:1"}
	require.True(t, isExpiredDownload("c:1", old, needed))
	require.False(t, isExpiredDownload("c:1", time.Minute, needed))
	require.False(t, isExpiredDownload("a:1", old, needed))
	require.False(t, isExpiredDownload("b:latest", old, needed))
	require.False(t, isExpiredDownload("d:1", old, needed))
}

func TestRealDiskPressureDropsPartialDownloads(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			c := testenv.ForTest(t, flavor)
			d := &Downloads{Connect: func(ctx context.Context) (*local.Client, error) { return local.Connect(ctx, c.Endpoint()) }}
			client, err := d.Connect(t.Context())
			require.NoError(t, err)
			defer func() { require.NoError(t, client.Close()) }()
			keptAfterDrop := func(all bool) (images []string) {
				require.NoError(t, d.drop(t.Context(), all, []string{"r.io/a:1"}))
				require.NoError(t, client.DropPartials(t.Context(), func(image string, _ time.Time) bool {
					images = append(images, image)
					return false
				}))
				return images
			}
			cut := errors.New("the link is down")
			require.ErrorIs(t, d.WrapPull(t.Context(), "r.io/a:1", func(context.Context) error {
				require.Len(t, keptAfterDrop(true), 1, "a running pull keeps its download")
				return cut
			}), cut)
			require.Equal(t, []string{"r.io/a:1"}, keptAfterDrop(false))
			require.Empty(t, keptAfterDrop(true))
		})
	}
}
