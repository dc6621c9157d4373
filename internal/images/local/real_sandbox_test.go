package local_test

import (
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealSandboxImage runs a pod on the built-in pause image.
func TestRealSandboxImage(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		originalID := r.image(testenv.PauseImage).ID
		built, err := r.AddSandboxImage(t.Context(), testenv.PauseImage)
		require.NoError(t, err)
		require.True(t, built)
		require.NotEqual(t, originalID, r.image(testenv.PauseImage).ID)
		r.load(map[string]v1.Image{"site.local/web:1": build(t, "one")})
		p := r.run("web", "site.local/web:1")
		o, err := r.runtime.Inspect(t.Context(), p.UID)
		require.NoError(t, err)
		require.Len(t, o.Sandboxes, 1)
		require.True(t, o.Sandboxes[0].Ready)
		require.NoError(t, r.RemoveSandboxImage(t.Context(), testenv.PauseImage))
		r.awaitGone(testenv.PauseImage)
		o, err = r.runtime.Inspect(t.Context(), p.UID)
		require.NoError(t, err)
		require.True(t, o.Sandboxes[0].Ready, "the sandbox keeps running without its image")
		require.NoError(t, r.RemoveSandboxImage(t.Context(), "site.local/none:1"))
	})
}
