package logfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// rotationTime returns a fixed time with the given second.
func rotationTime(second int) time.Time { return time.Date(2026, 2, 3, 4, 5, second, 0, time.UTC) }

func TestRotate(t *testing.T) {
	c := newContainer(t)
	acted, err := c.rotator(rotationTime(0)).Check(t.Context(), c.path)
	require.NoError(t, err)
	require.False(t, acted, "the log is below the size limit")

	for i := range 4 {
		c.write(10)
		acted, err := c.rotator(rotationTime(i)).Check(t.Context(), c.path)
		require.NoError(t, err)
		require.True(t, acted)
	}
	c.write(1)
	require.Equal(t, []string{
		"3.log", "3.log.20260203-040500.gz", "3.log.20260203-040501.gz", "3.log.20260203-040502.gz", "3.log.20260203-040503",
	}, c.files(), "all but the newest are compressed")
	require.Equal(t, lines(0, 41), c.read(-1, Options{}))

	c.write(10)
	_, err = c.rotator(rotationTime(30)).Check(t.Context(), c.path)
	require.NoError(t, err)
	require.Len(t, c.files(), 5, "MaxFiles includes the current file")
	require.Equal(t, lines(10, 51), c.read(-1, Options{}), "the oldest segment is removed")
}

// Segment names stay unique and ordered within one second and after a backward clock step.
func TestNoNameIsUsedTwice(t *testing.T) {
	c := newContainer(t)
	for _, now := range []time.Time{rotationTime(5), rotationTime(5), rotationTime(5), rotationTime(0)} {
		c.write(10)
		_, err := c.rotator(now).Check(t.Context(), c.path)
		require.NoError(t, err)
	}
	require.Equal(t, []string{
		"3.log", "3.log.20260203-040505.gz", "3.log.20260203-040506.gz", "3.log.20260203-040507.gz", "3.log.20260203-040508",
	}, c.files())
	require.Equal(t, lines(0, 40), c.read(-1, Options{}))
}

// Log collectors rely on the mtime and mode.
func TestCompressionKeepsModeAndTime(t *testing.T) {
	c := newContainer(t)
	old := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	for i := range 2 {
		c.write(10)
		require.NoError(t, os.Chtimes(c.path, old, old))
		_, err := c.rotator(rotationTime(i)).Check(t.Context(), c.path)
		require.NoError(t, err)
	}
	path := c.path + ".20260203-040500.gz"
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), info.Mode().Perm())
	require.True(t, info.ModTime().Equal(old))
	var want strings.Builder
	for n := range 10 {
		want.WriteString(raw(n))
	}
	require.Equal(t, want.String(), unzip(t, path))
}

func TestReopenRefused(t *testing.T) {
	t.Run("the rename is reverted", func(t *testing.T) {
		c := newContainer(t)
		c.reopenErr = errors.New("container is not running")
		c.write(10)
		_, err := c.rotator(rotationTime(0)).Check(t.Context(), c.path)
		require.ErrorIs(t, err, c.reopenErr)
		require.Equal(t, []string{"3.log"}, c.files())
		c.write(1)
		require.Equal(t, lines(0, 11), c.read(-1, Options{}))
	})
	t.Run("a file created despite the error is not overwritten", func(t *testing.T) {
		c := newContainer(t)
		c.reopenErr, c.reopenDespiteErr = errors.New("response lost"), true
		c.write(10)
		_, err := c.rotator(rotationTime(0)).Check(t.Context(), c.path)
		require.ErrorIs(t, err, c.reopenErr)
		require.Equal(t, []string{"3.log", "3.log.20260203-040500"}, c.files())
		c.write(1)
		require.Equal(t, lines(0, 11), c.read(-1, Options{}))
	})
}

func TestMissingLogIsRecreated(t *testing.T) {
	c := newContainer(t)
	require.NoError(t, os.RemoveAll(filepath.Dir(c.path)))
	acted, err := c.rotator(rotationTime(0)).Check(t.Context(), c.path)
	require.NoError(t, err)
	require.True(t, acted)
	c.write(1)
	require.Equal(t, lines(0, 1), c.read(-1, Options{}))

	require.NoError(t, os.RemoveAll(filepath.Dir(c.path)))
	c.reopenErr = errors.New("container is not running")
	_, err = c.rotator(rotationTime(0)).Check(t.Context(), c.path)
	require.ErrorIs(t, err, c.reopenErr)
	require.NoDirExists(t, filepath.Dir(c.path), "the failed attempt leaves no directory")
}

// A crash at any rotation step loses or duplicates no line (INV-27).
func TestCrashAtEveryStep(t *testing.T) {
	crash := errors.New("crash")
	for crashStep := 1; ; crashStep++ {
		steps := 0
		t.Run(strconv.Itoa(crashStep), func(t *testing.T) {
			c := newContainer(t)
			requireAllLines := func() {
				t.Helper()
				require.Equal(t, lines(0, c.next), c.read(-1, Options{}))
			}
			var hit string
			for i := range 4 { // the last one has something to compress
				c.write(10)
				r := c.rotator(rotationTime(i))
				r.Policy.MaxFiles = 10
				r.afterStep = func(step string) error {
					steps++
					c.write(1)
					requireAllLines()
					if steps == crashStep {
						hit = step
						return crash
					}
					return nil
				}
				_, err := r.Check(t.Context(), c.path)
				if hit != "" {
					require.ErrorIs(t, err, crash)
					break
				}
				require.NoError(t, err)
			}
			t.Log("crashed after: ", hit)
			c.write(3)
			requireAllLines()
			for i := range 4 { // after a restart, it cleans up and then rotates
				r := c.rotator(rotationTime(30 + i))
				r.Policy.MaxFiles = 10
				require.NoError(t, r.CleanUp(t.Context(), c.path))
				requireAllLines()
				_, err := r.Check(t.Context(), c.path)
				require.NoError(t, err)
				c.write(10)
				requireAllLines()
			}
			for i, name := range c.files() {
				require.NotContains(t, name, tempSuffix)
				if i > 0 && i < len(c.files())-1 {
					require.Contains(t, name, gzipSuffix)
				}
			}
		})
		if t.Failed() {
			return
		}
		if steps < crashStep {
			require.Greater(t, crashStep, 10, "a rotation has several steps")
			return
		}
	}
}

// TestCrashBeforeUndo covers an agent crash after a failed reopen, before the rename is reverted.
func TestCrashBeforeUndo(t *testing.T) {
	c := newContainer(t)
	c.write(10)
	crash := errors.New("crash")
	r := c.rotator(rotationTime(0))
	c.reopenErr, r.afterStep = errors.New("the runtime is busy"), func(step string) error {
		if step == "reopen failed" {
			return crash
		}
		return nil
	}
	_, err := r.Check(t.Context(), c.path)
	require.ErrorIs(t, err, crash)
	c.write(1)
	c.reopenErr = nil
	_, err = c.rotator(rotationTime(9)).Check(t.Context(), c.path)
	require.NoError(t, err)
	c.write(1)
	require.Equal(t, lines(0, 12), c.read(-1, Options{}))
}

func TestCleanUpIsCancelable(t *testing.T) {
	c := newContainer(t)
	for i := range 2 {
		c.write(10)
		require.NoError(t, c.rotator(rotationTime(i)).rotate(t.Context(), c.path))
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	// Cancellation is checked every copyBytes, so the file must be larger.
	require.NoError(t, os.Truncate(c.path+".20260203-040500", 4*copyBytes))
	require.ErrorIs(t, c.rotator(rotationTime(2)).CleanUp(ctx, c.path), context.Canceled)
	require.NotContains(t, fmt.Sprint(c.files()), tempSuffix)
	require.NotContains(t, fmt.Sprint(c.files()), gzipSuffix)
}

func TestAttempts(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{
		"0.log", "11.log", "2.log.20260203-040500.gz", "3.log.20260203-040500.tmp", "x.log", "4.log.old", "7", "0.log.20260203-040500",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	found, err := Attempts(dir)
	require.NoError(t, err)
	require.Equal(t, []uint32{0, 2, 3, 11}, found)
	for _, n := range []uint32{0, 2, 3} {
		require.NoError(t, Remove(dir, n))
	}
	left, err := list(dir)
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"11.log", "x.log", "4.log.old", "7"}, left, "unrelated files are kept")
	found, err = Attempts(filepath.Join(dir, "none"))
	require.NoError(t, err)
	require.Empty(t, found)
}
