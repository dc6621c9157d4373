package local_test

import (
	"bytes"
	"syscall"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

func TestRealOnlyNewImagesAreFlushed(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		flushes := 0
		r.SyncFS = func(dir string) error { require.DirExists(t, dir+"/snapshots"); flushes++; return nil }
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, registry.Close()) }()
		for i, version := range []string{"one", "two"} {
			_, err = registry.Push(t.Context(), "web:1", build(t, version))
			require.NoError(t, err)
			for range 2 {
				built, err := r.AddSandboxImage(t.Context(), registry.Address()+"/web:1") // a GuardedPull
				require.NoError(t, err)
				require.False(t, built)
				require.Equal(t, i+1, flushes)
			}
		}
		r.load(map[string]v1.Image{"site.local/web:1": build(t, "three")})
		require.Equal(t, 3, flushes)

		status, err := r.runtime.Inspect(t.Context(), r.run("web", "site.local/web:1").UID)
		require.NoError(t, err)
		var flushedUpTo time.Time
		for range 2 {
			flushedUpTo, err = r.FlushSandboxImage(t.Context(), status.Sandboxes[0].ID, flushedUpTo)
			require.NoError(t, err)
			require.Equal(t, 4, flushes)
		}

		r.SyncFS = func(string) error { return syscall.EIO }
		_, err = r.Import(t.Context(), bytes.NewReader(docker(t, map[string]v1.Image{"site.local/web:2": build(t, "four")})), local.ImportOptions{})
		require.ErrorIs(t, err, syscall.EIO)
		require.NoError(t, r.FlushImage(t.Context(), "site.local/web:2"), "an import that is not durable gets no name")
		require.ErrorIs(t, r.FlushImage(t.Context(), "site.local/web:1"), syscall.EIO)
	})
}
