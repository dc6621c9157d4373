package release

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/source"
)

func TestCurrentReleaseOfEarlierVersionGetsItsDigest(t *testing.T) {
	manifest, now := source.Parse("/m", []byte(web("one"))).Objects, time.Unix(1, 0)
	var app Application
	app.accept(manifest, false, now)
	app.acceptBuilds(map[string]string{"one": "one@sha256:1"}, now)
	app.Releases[0].ManifestDigest = ""

	require.True(t, app.accept(manifest, true, now), "the digest must be saved")
	require.False(t, app.accept(manifest, true, now))
	require.Len(t, app.Releases, 2)
	require.Equal(t, ManifestDigest(manifest), app.Releases[0].ManifestDigest)
	require.Empty(t, app.Releases[1].ManifestDigest, "an undo cannot restore a build")
}
