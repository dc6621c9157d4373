package source

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func settle(t *testing.T, s *scanner) string {
	t.Helper()
	require.Eventually(t, func() bool { settled, _ := s.scan(time.Now()); return settled && !s.recentlyModified }, testTimeout, minScanInterval)
	return summary(s.lastGood.buildSet())
}

func TestEventReadsOnlyItsFile(t *testing.T) {
	dir := t.TempDir()
	a, b, s := filepath.Join(dir, "a.yaml"), filepath.Join(dir, "b.yaml"), newScanner(dir, nil)
	var parses atomic.Int32
	s.parse = func(source, origin string, data []byte) parsedManifest {
		parses.Add(1)
		return parse(source, origin, data)
	}
	require.Empty(t, settle(t, s))

	write(t, a, manifest("a", "1"))
	write(t, b, manifest("b", "1")) // its event is lost
	s.recordChange(a)
	require.Equal(t, "a=1", settle(t, s))
	require.EqualValues(t, 1, parses.Load())

	write(t, b, manifest("a", "1"))
	write(t, a, manifest("c", "1"))
	s.recordChange(a)
	require.Equal(t, "a=1 c=1", settle(t, s), "a pod that moves must not be missing from a set")
}

func TestEventsDoNotPostponePeriodicListing(t *testing.T) {
	dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "a.yaml")
	write(t, outside, manifest("a", "1"))
	require.NoError(t, os.Link(outside, filepath.Join(dir, "a.yaml")))
	out := start(t, &File{Path: dir, ScanPeriod: 200 * time.Millisecond})
	waitForUpdate(t, out, "a=1")
	time.Sleep(3 * mtimeGranularity)
	require.NoError(t, os.WriteFile(outside, []byte(manifest("a", "2")), 0o600)) // causes no event in dir
	for i, end := 0, time.Now().Add(testTimeout); ; i++ {
		write(t, filepath.Join(dir, "b.yaml"), manifest("b", strconv.Itoa(i)))
		if strings.HasPrefix(summary(<-out), "a=2") {
			return
		}
		require.True(t, time.Now().Before(end), "the change without an event was not found")
	}
}

func TestWatchSurvivesDirectoryRename(t *testing.T) {
	dir := t.TempDir()
	out := start(t, &File{Path: dir, ScanPeriod: time.Hour})
	for _, image := range []string{"1", "2", "3"} {
		write(t, filepath.Join(dir, "a.yaml"), manifest("a", image))
		waitForUpdate(t, out, "a="+image)
		require.NoError(t, errors.Join(os.Rename(dir, dir+".away"), os.Rename(dir+".away", dir)))
		time.Sleep(4 * mtimeGranularity) // for the scans that the renames cause
	}
}

func TestPreviouslyConfiguredDirectoryIsForgotten(t *testing.T) {
	old, dir := filepath.Join(t.TempDir(), "a.yaml"), t.TempDir()
	write(t, old, manifest("a", "app:1"))
	write(t, filepath.Join(dir, "a.yaml"), manifest("a", "app:2"))
	stored := waitForUpdate(t, start(t, &File{Path: filepath.Dir(old)}), "a=app:1").Pods[0]
	waitForUpdate(t, start(t, &File{Path: dir, LastGood: map[string][]objects.Object{old: {stored}}}), "a=app:2")
}

// git and rsync write one file after the other.
func TestObjectSurvivesMoveToLaterFile(t *testing.T) {
	for _, moved := range []string{"b=1", "b=typo"} {
		dir, now := t.TempDir(), time.Now()
		f, g, s := filepath.Join(dir, "f.yaml"), filepath.Join(dir, "g.yaml"), newScanner(dir, nil)
		write(t, f, pods("a=1 b=1"))
		require.Equal(t, "a=1 b=1", settle(t, s))

		write(t, f, pods("a=2"))
		s.recordChange(f)
		require.Eventually(t, func() bool { _, _ = s.scan(now); return s.files[f].edit != nil }, testTimeout, minScanInterval)
		require.Equal(t, "a=1 b=1", summary(s.lastGood.buildSet()))
		write(t, g, pods(moved))
		s.recordChange(g)
		require.Contains(t, settle(t, s), "a=2 b=1")
	}
}

func TestEditWithTheSameSizeAndTimeIsFound(t *testing.T) {
	dir, fixed := t.TempDir(), time.Unix(1e9, 0)
	path, s := filepath.Join(dir, "a.yaml"), newScanner(dir, nil)
	for _, want := range []string{"a=1", "a=2"} {
		require.NoError(t, os.WriteFile(path, []byte(pods(want)), 0o600))
		require.NoError(t, os.Chtimes(path, fixed, fixed))
		s.relist = true
		require.Equal(t, want, settle(t, s))
	}
}

func TestStalledWriterRemovesNothing(t *testing.T) {
	dir := t.TempDir()
	path, s, now := filepath.Join(dir, "a.yaml"), newScanner(dir, nil), time.Now()
	write(t, path, pods("a=1 b=1"))
	require.Equal(t, "a=1 b=1", settle(t, s))
	file, err := os.Create(path)
	require.NoError(t, err)
	_, err = file.WriteString(pods("a=2"))
	require.NoError(t, err)
	scanUntil := func(want string) {
		require.Eventually(t, func() bool {
			now, s.relist = now.Add(writerTimeout), true
			_, _ = s.scan(now)
			return summary(s.lastGood.buildSet()) == want
		}, testTimeout, minScanInterval)
	}
	scanUntil("a=1 b=1 !Unreadable(kept)")
	require.NoError(t, file.Close())
	scanUntil("a=2")
}
