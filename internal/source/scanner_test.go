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
