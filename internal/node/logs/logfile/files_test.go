package logfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Symlinks created by a pod must not make the agent read or write other files.
func TestLinksInPlaceOfLogs(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte(strings.Repeat("x", 200)), 0o600))
	requireTargetUnchanged := func(t *testing.T) {
		t.Helper()
		text, err := os.ReadFile(secret)
		require.NoError(t, err)
		require.Equal(t, strings.Repeat("x", 200), string(text))
	}
	readLog := func(path string) error {
		var b strings.Builder
		err := Read(NewOutput(&b, nil, Options{LimitBytes: -1}), path, -1)
		require.Empty(t, b.String())
		return err
	}
	t.Run("the log", func(t *testing.T) {
		c := newContainer(t)
		require.NoError(t, os.Remove(c.path))
		require.NoError(t, os.Symlink(secret, c.path))
		require.ErrorIs(t, readLog(c.path), unix.ELOOP)
		_, err := c.rotator(rotationTime(0)).Check(t.Context(), c.path)
		require.EqualError(t, err, "cannot rotate the log "+c.path+": it is not a regular file")
		require.NoError(t, os.Remove(c.path))
		require.NoError(t, unix.Mkfifo(c.path, 0o600))
		require.ErrorContains(t, readLog(c.path), "it is not a regular file", "opening a FIFO must not block")
		requireTargetUnchanged(t)
	})
	t.Run("the temporary file of a rotation", func(t *testing.T) {
		c := newContainer(t)
		for i := range 2 {
			c.write(10)
			r := c.rotator(rotationTime(i))
			r.afterStep = func(step string) error {
				temp := c.path + ".20260203-040500" + tempSuffix
				if i == 1 && step == "expired" {
					return os.Symlink(secret, temp)
				}
				return nil
			}
			_, err := r.Check(t.Context(), c.path)
			if i == 1 {
				require.ErrorIs(t, err, unix.EEXIST)
			} else {
				require.NoError(t, err)
			}
		}
		requireTargetUnchanged(t)
		require.NoError(t, c.rotator(rotationTime(2)).CleanUp(t.Context(), c.path))
		require.Equal(t, lines(0, 20), c.read(-1, Options{}))
		requireTargetUnchanged(t)
	})
	t.Run("a directory", func(t *testing.T) {
		top, other := t.TempDir(), t.TempDir()
		require.NoError(t, os.MkdirAll(filepath.Join(other, "main"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(other, "main", "0.log"), []byte("secret"), 0o600))
		require.NoError(t, os.Symlink(other, filepath.Join(top, "pod")))
		require.NoError(t, os.Mkdir(filepath.Join(top, "next"), 0o700))
		require.NoError(t, os.Symlink(filepath.Join(other, "main"), filepath.Join(top, "next", "main")))
		for _, pod := range []string{"pod", "next"} {
			dir := filepath.Join(top, pod, "main")
			require.ErrorContains(t, readLog(Path(dir, 0)), "not a directory")
			require.Error(t, Remove(dir, 0))
		}
		require.FileExists(t, filepath.Join(other, "main", "0.log"))
	})
}
