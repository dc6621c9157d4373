package volumes

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
)

// createNestedDirs creates nested directories with a file in the innermost.
func createNestedDirs(t *testing.T, dir string, levels int) {
	t.Helper()
	at, err := openRootDir(dir)
	require.NoError(t, err)
	for range levels {
		require.NoError(t, unix.Mkdirat(int(at.Fd()), "d", 0o700))
		next, _, err := openDir(at, "d")
		require.NoError(t, err)
		require.NoError(t, at.Close())
		at = next
	}
	fd, err := unix.Openat(int(at.Fd()), "f", unix.O_CREAT|unix.O_WRONLY, 0o600)
	require.NoError(t, err)
	require.NoError(t, unix.Close(fd))
	require.NoError(t, at.Close())
}

// openFiles counts the files that this process has open.
func openFiles(t *testing.T) int {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	require.NoError(t, err)
	return len(entries)
}

// Deep nesting costs linear time and few file descriptors.
func TestWalkDeepTree(t *testing.T) {
	needs.Root(t)
	const levels = 4000 // twice PATH_MAX
	m := newManager(t)
	p := testPod([]corev1.Volume{emptyDirVolume("e")})
	require.NoError(t, m.SetUp(t.Context(), p))
	dir := m.emptyDir(uid, "e")
	createNestedDirs(t, dir, levels)
	before := openFiles(t)
	began := time.Now()
	u, err := m.Usage(t.Context(), p, "e")
	require.NoError(t, err)
	require.EqualValues(t, levels+2, u.Inodes)
	applyFSGroup(t, dir, 77, nil)
	require.Less(t, time.Since(began), 5*time.Second) // path-based removal takes half a minute
	var files unix.Rlimit
	require.NoError(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &files))
	few := files
	few.Cur = 256
	require.NoError(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &few))
	err = m.TearDown(t.Context(), uid)
	require.NoError(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &files))
	require.True(t, err == nil, "TearDown failed") //nolint:testifylint // NoError would print the long path
	require.NoDirExists(t, m.PodDir(uid))
	require.Equal(t, before, openFiles(t))
}

// Directories moved during a walk are skipped, and the rest are visited.
func TestWalkMoved(t *testing.T) {
	for _, tt := range []struct {
		name  string
		moves [][2]string // when a/b/c is entered
		want  []string
	}{
		{"no moves", nil, []string{"a", "b", "c", "d", "side", "x", "z"}},
		{"current directory moves", [][2]string{{"a/b/c", "z/c"}}, []string{"a", "b", "c", "d", "side", "x", "z", "c", "d"}},
		{"parent moves", [][2]string{{"a/b", "z/b"}}, []string{"a", "b", "c", "d", "side", "x", "z", "b", "c", "d", "side"}},
		{"parent and grandparent move", [][2]string{{"a/b", "z/b"}, {"a", "z/a"}}, []string{"a", "b", "c", "d", "side", "z", "a", "x", "b", "c", "d", "side"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			base := t.TempDir()
			for _, dir := range []string{"a/b/c/d", "a/b/side", "a/x", "z"} {
				require.NoError(t, os.MkdirAll(filepath.Join(base, dir), 0o700))
			}
			rootDir, err := openRootDir(base)
			require.NoError(t, err)
			before := openFiles(t)
			var seen []string
			w := walker{}
			w.enter = func(dir *os.File) (subdirs []string, err error) {
				name := filepath.Base(dir.Name())
				if name == "c" && len(seen) == 2 {
					for _, move := range tt.moves {
						require.NoError(t, os.Rename(filepath.Join(base, move[0]), filepath.Join(base, move[1])))
					}
				}
				seen = append(seen, name)
				entries, err := os.ReadDir("/proc/self/fd/" + strconv.Itoa(int(dir.Fd())))
				for _, e := range slices.Backward(entries) { // the last is visited first
					subdirs = append(subdirs, e.Name())
				}
				return subdirs, err
			}
			require.NoError(t, w.begin(rootDir))
			require.NoError(t, w.descend(t.Context(), []string{"z", "a"}))
			require.Equal(t, tt.want, seen)
			require.Equal(t, before, openFiles(t))
			require.NoError(t, rootDir.Close())
		})
	}
}
