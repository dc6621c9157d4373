package agent

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A busy orphaned pod directory is reported once, left intact, and removed when it is free (INV-15).
func TestStuckDirectory(t *testing.T) {
	unshare.Require(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file")
		dir := filepath.Join(s.cfg.RootDirectory, "pods", "gone", "volumes", "somebody~else", "v")
		require.NoError(s, os.MkdirAll(dir, 0o750))
		require.NoError(s, os.WriteFile(filepath.Join(dir, "kept"), nil, 0o600))
		require.NoError(s, unix.Mount(dir, dir, "", unix.MS_BIND, ""))
		s.advance(time.Minute)
		require.FileExists(s, filepath.Join(dir, "kept"))
		events, _, _ := s.a.EventsSince(0)
		reported := 0
		for i := range events {
			if events[i].Reason == "FailedUnMount" {
				require.Contains(s, events[i].Message, "is mounted by someone else")
				reported += int(events[i].Count)
			}
		}
		require.Equal(s, 1, reported)
		require.NoError(s, unix.Unmount(dir, 0))
		s.advance(time.Minute)
		require.NoDirExists(s, filepath.Join(s.cfg.RootDirectory, "pods", "gone"))
	})
}

// Orphaned directories that a cancelled cleanup has left are removed later, without an error.
func TestOrphanCleanupResumesAfterDeadline(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file")
		s.advance(time.Minute)
		dir := filepath.Join(s.cfg.RootDirectory, "pods", "gone", "volumes", "kubernetes.io~empty-dir", "v")
		require.NoError(s, os.MkdirAll(dir, 0o750))
		require.NoError(s, os.WriteFile(filepath.Join(dir, "one-of-many"), nil, 0o600))
		canceled, cancel := context.WithCancel(s.Context())
		cancel()
		require.NoError(s, s.a.loop.call(s.Context(), func() error { s.a.loop.housekeeper.RunOnce(canceled, s.a.loop.knownPods); return nil }))
		s.settle()
		require.DirExists(s, dir)
		s.advance(time.Minute)
		require.NoDirExists(s, filepath.Join(s.cfg.RootDirectory, "pods", "gone"))
		events, _, _ := s.a.EventsSince(0)
		for i := range events {
			require.NotEqual(s, "FailedUnMount", events[i].Reason)
		}
	})
}
