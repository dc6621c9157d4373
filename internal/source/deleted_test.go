package source

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// A missing file's objects are removed without delay only if the CLI deleted it, and they cannot have moved to an
// unread file.
func TestCLIDeletionSkipsRemovalDelay(t *testing.T) {
	for name, tt := range map[string]struct{ byCLI, unread, wantRemoved bool }{
		"deleted by the CLI": {byCLI: true, wantRemoved: true}, "removed externally": {}, "moved to an unread file": {byCLI: true, unread: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir, now := t.TempDir(), time.Now()
			path := filepath.Join(dir, "a.yaml")
			write(t, path, manifest("p", "i"))
			s := newScanner(dir, nil)
			require.Eventually(t, func() bool { settled, _ := s.scan(time.Now()); return settled }, testTimeout, minScanInterval)
			require.NoError(t, os.Rename(path, atomicfile.DeletedName(path)))
			if tt.byCLI {
				s.recordCommand(atomicfile.DeletedName(path))
			}
			if tt.unread {
				write(t, filepath.Join(dir, "b"), manifest("p", "i")) // a file without a manifest extension is read after a delay
			}
			s.recordChange(path)
			_, err := s.scan(now)
			require.NoError(t, err)
			require.Equal(t, tt.wantRemoved, len(s.lastGood.buildSet().Pods) == 0)
		})
	}
}

// A file deleted by the CLI is dropped before one that disappeared earlier. The test retries because a loaded host may
// coalesce both changes.
func TestRunRecognizesADeletion(t *testing.T) {
	dir := t.TempDir()
	deleted, vanished := filepath.Join(dir, "deleted.yaml"), filepath.Join(dir, "vanished.yaml")
	out := start(t, &File{Path: dir})
	for range 20 {
		write(t, deleted, manifest("deleted", "i"))
		write(t, vanished, manifest("vanished", "i"))
		waitForUpdate(t, out, "deleted=i vanished=i")
		require.NoError(t, os.Remove(vanished))
		require.NoError(t, os.Rename(deleted, atomicfile.DeletedName(deleted)))
		switch summary(<-out) {
		case "vanished=i":
			return
		case "deleted=i":
			waitForUpdate(t, out, "")
		}
	}
	t.Fatal("the removal delay was applied to a file deleted by the CLI")
}
