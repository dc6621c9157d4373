package volumecheck

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// resetTime puts the mtime of a directory back, as cp -a and tar -x do.
func (v *checkedVolume) resetTime(dir string) {
	require.NoError(v, os.Chtimes(v.path(dir), time.Time{}, v.since.Add(-time.Hour)))
}

// fill adds empty files to a directory, which it creates, before the image starts.
func (v *checkedVolume) fill(dir string, files int) {
	require.NoError(v, os.MkdirAll(v.path(dir), 0o755))
	for i := range files {
		require.NoError(v, os.WriteFile(filepath.Join(v.path(dir), strconv.Itoa(i)), nil, 0o644))
	}
	v.startImage()
}

// prepare does what an entry script does to its data directory.
func (v *checkedVolume) prepare(dir string) {
	require.NoError(v, os.Chmod(v.path(dir), 0o700))
	require.NoError(v, os.Chown(v.path(dir), os.Getuid(), os.Getgid()))
}

func TestResetTimeOfADirectoryHidesNoChange(t *testing.T) {
	for name, act := range map[string]func(v *checkedVolume){
		"a renamed directory": func(v *checkedVolume) {
			require.NoError(v, os.Rename(v.path("sub"), v.path("store")))
			v.resetTime("")
		},
		"a deleted file": func(v *checkedVolume) {
			require.NoError(v, os.Remove(v.path("sub/deep/log")))
			v.resetTime("sub/deep")
		},
		"a directory in place of another": func(v *checkedVolume) {
			v.fill("sub/deep/empty", 0)
			require.NoError(v, os.Mkdir(v.path("sub/deep/new"), 0o755))
			require.NoError(v, os.Remove(v.path("sub/deep/empty")))
			require.NoError(v, os.Rename(v.path("sub/deep/new"), v.path("sub/deep/empty")))
			v.resetTime("sub/deep/empty")
			v.resetTime("sub/deep")
		},
		"a deletion beyond the listing": func(v *checkedVolume) {
			v.fill("sub/deep", maxListed+100)
			require.NoError(v, os.Remove(v.path("sub/deep/log")))
			v.resetTime("sub/deep")
		},
		"a deletion after a lost listing": func(v *checkedVolume) {
			v.listing.Hashes = ""
			require.NoError(v, os.Remove(v.path("db")))
			v.resetTime("")
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := newCheckedVolume(t)
			act(v)
			require.Equal(t, pod.ChangeInFile, v.check(t.Context()).Kind)
		})
	}
}

// PostgreSQL's entry script runs chmod on PGDATA before the new major version refuses the files in it.
func TestEntryScriptOfPostgreSQLChangesNothing(t *testing.T) {
	for _, pgdata := range []string{"", "pgdata", "17/docker"} {
		v := newCheckedVolume(t)
		for dir, files := range map[string]int{"": 8, "global": 60, "pg_wal": 3, "base/1": 300, "base/4": 300, "base/5": 300, "base/16384": 400} {
			v.fill(filepath.Join(pgdata, dir), files)
		}
		v.prepare(pgdata)
		require.Zero(t, v.check(t.Context()), pgdata)
	}
}

func TestListingCoversAThousandEntries(t *testing.T) {
	for files, want := range map[int]pod.ChangeKind{maxListed - 2: "", maxListed - 1: pod.ChangeInFile} {
		v := newCheckedVolume(t)
		v.fill("", files) // beside db and sub
		v.prepare("")
		require.Equal(t, want, v.check(t.Context()).Kind, files)
	}
}

func TestListingFollowsALinkToTheVolume(t *testing.T) {
	v := newCheckedVolume(t)
	link := filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.Symlink(v.dir, link))
	v.pod.Spec.Volumes[0].HostPath.Path = link
	v.startImage()
	v.prepare("")
	require.Zero(t, v.check(t.Context()))
}

func TestBaselineOfAnEarlierVersionNeedsNoListing(t *testing.T) {
	v := newCheckedVolume(t)
	v.listing = pod.Listing{}
	v.prepare("")
	require.Zero(t, v.check(t.Context()))
	require.NoError(t, os.Remove(v.path("db")))
	require.Equal(t, pod.ChangeInFile, v.check(t.Context()).Kind)
}
