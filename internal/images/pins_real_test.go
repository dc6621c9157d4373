package images

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealRepull checks that an image's pin, import label and archive label survive a pull, even with a crash. Without
// the last, the archive would be imported over the pulled image.
func TestRealRepull(t *testing.T) {
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			c := testenv.ForTest(t, flavor)
			registry, err := testenv.NewRegistry(t.Context())
			require.NoError(t, err)
			defer func() { require.NoError(t, registry.Close()) }()
			web := registry.Address() + "/shop/web:1"
			push := func(version string) {
				t.Helper()
				image, err := testenv.Busybox(t.Context(), version)
				require.NoError(t, err)
				_, err = registry.Push(t.Context(), "shop/web:1", image)
				require.NoError(t, err)
			}
			client, err := local.Connect(t.Context(), c.Endpoint())
			require.NoError(t, err)
			defer func() { require.NoError(t, client.Close()) }()
			image, err := testenv.Busybox(t.Context(), "a")
			require.NoError(t, err)
			tag, err := name.NewTag(web)
			require.NoError(t, err)
			path := filepath.Join(t.TempDir(), "web.tar")
			require.NoError(t, tarball.WriteToFile(path, tag, image))
			file, err := os.Open(path)
			require.NoError(t, err)
			defer func() { require.NoError(t, file.Close()) }()
			_, err = client.Import(t.Context(), file, local.ImportOptions{Pin: true, Archive: &local.Archive{Name: "web.tar", Size: 7}})
			require.NoError(t, err)
			has := func(imported bool, why string) {
				t.Helper()
				list, err := client.List(t.Context())
				require.NoError(t, err)
				at := slices.IndexFunc(list, func(i local.Image) bool { return slices.Contains(i.Names, web) })
				require.True(t, list[at].Pinned, why)
				require.Equal(t, []string{"web.tar"}, list[at].Archives, why)
				held, _, err := client.ProtectedImages(t.Context())
				require.NoError(t, err)
				require.Contains(t, held, web, why)
				was, err := client.WasImported(t.Context(), web)
				require.NoError(t, err)
				require.Equal(t, imported, was, why)
			}
			has(true, "as it was imported")

			r := &accessRig{t: t, c: c, path: filepath.Join(t.TempDir(), "state.db")}
			r.begin()
			pull := func() {
				t.Helper()
				pulled, err := r.pull(t.Context(), web, corev1.PullAlways)
				require.NoError(t, err)
				require.False(t, pulled.Present)
			}
			push("a")
			pull()
			has(false, "the archive's digest differs from the registry's")
			push("b")
			pull()
			has(false, "another content")
			pull()
			has(false, "the same content again")

			r.s.pins.save(t.Context(), web) // and the agent dies in the middle of the pull
			r.end()
			_, err = client.Unpin(t.Context(), web)
			require.NoError(t, err)
			r.begin()
			has(false, "the labels are restored after a restart")
			_, err = client.Unpin(t.Context(), web)
			require.NoError(t, err)
			pull()
			held, _, err := client.ProtectedImages(t.Context())
			require.NoError(t, err)
			require.NotContains(t, held, web, "a removed pin is not restored")
			require.Empty(t, r.s.pins.pending())
			r.end()
		})
	}
}
