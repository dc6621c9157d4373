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
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealRepull checks that an image's pin, import label and archive label survive a pull, even with a crash. Without
// the last, the archive would be imported over the pulled image.
func TestRealRepull(t *testing.T) {
	needs.Isolation(t)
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
			requireLabels := func(imported bool, why string) {
				t.Helper()
				list, err := client.List(t.Context())
				require.NoError(t, err)
				at := slices.IndexFunc(list, func(i local.Image) bool { return slices.Contains(i.Names, web) })
				require.True(t, list[at].Pinned, why)
				require.Equal(t, []string{"web.tar"}, list[at].Archives, why)
				protected, _, err := client.ProtectedImages(t.Context())
				require.NoError(t, err)
				require.Contains(t, protected, web, why)
				wasImported, err := client.WasImported(t.Context(), web)
				require.NoError(t, err)
				require.Equal(t, imported, wasImported, why)
			}
			requireLabels(true, "after the import")

			r := &accessFixture{t: t, c: c, path: filepath.Join(t.TempDir(), "state.db")}
			r.start()
			pull := func() {
				t.Helper()
				pulled, err := r.pull(t.Context(), web, corev1.PullAlways)
				require.NoError(t, err)
				require.False(t, pulled.Present)
			}
			push("a")
			pull()
			requireLabels(false, "the archive's digest differs from the registry's")
			push("b")
			pull()
			requireLabels(false, "after pulling new content")
			pull()
			requireLabels(false, "after pulling unchanged content")

			r.s.pins.save(t.Context(), web) // simulates an agent crash during the pull
			r.stop()
			_, err = client.Unpin(t.Context(), web)
			require.NoError(t, err)
			r.start()
			requireLabels(false, "the labels are restored after a restart")
			_, err = client.Unpin(t.Context(), web)
			require.NoError(t, err)
			pull()
			protected, _, err := client.ProtectedImages(t.Context())
			require.NoError(t, err)
			require.NotContains(t, protected, web, "a removed pin is not restored")
			require.Empty(t, r.s.pins.pending())
			r.stop()
		})
	}
}
