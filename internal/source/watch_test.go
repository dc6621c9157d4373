package source

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEveryLinkOnThePathIsWatched(t *testing.T) {
	for _, manifests := range []string{"current/manifests", "outer/manifests", "direct", "files"} {
		t.Run(manifests, func(t *testing.T) {
			root := t.TempDir()
			link := func(name, target string) {
				require.NoError(t, os.Symlink(target, filepath.Join(root, "new")))
				require.NoError(t, os.Rename(filepath.Join(root, "new"), filepath.Join(root, name)))
			}
			require.NoError(t, os.Mkdir(filepath.Join(root, "files"), 0o700))
			link("outer", "current")
			link("direct", "outer/manifests")
			link("files/a.yaml", "../outer/manifests/a.yaml")
			out := start(t, &File{Path: filepath.Join(root, manifests), ScanPeriod: time.Hour})
			for _, release := range []string{"1", "2", "3"} {
				dir := filepath.Join(root, release, "manifests")
				require.NoError(t, os.MkdirAll(dir, 0o700))
				write(t, filepath.Join(dir, "a.yaml"), pods("a="+release))
				link("current", release)
				waitForUpdate(t, out, "a="+release)
				time.Sleep(4 * mtimeGranularity) // for the scans that the switch causes
				write(t, filepath.Join(dir, "a.yaml"), pods("a=edit"+release))
				waitForUpdate(t, out, "a=edit"+release)
				time.Sleep(4 * mtimeGranularity)
			}
		})
	}
}

func TestLinkToMissingDirectoryStopsNothing(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(root, "1", "manifests"), 0o700))
	require.NoError(t, os.Symlink("1", filepath.Join(root, "current")))
	write(t, filepath.Join(root, "1", "manifests", "a.yaml"), pods("a=1"))
	out := start(t, &File{Path: filepath.Join(root, "current", "manifests")})
	waitForUpdate(t, out, "a=1")
	require.NoError(t, os.Symlink("2", filepath.Join(root, "next")))
	require.NoError(t, os.Rename(filepath.Join(root, "next"), filepath.Join(root, "current")))
	waitForUpdate(t, out, "a=1 !Unreadable(kept)")
}
