package source

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// Only a file that a command deleted is forgotten at once, and only if its objects cannot have moved to an unread file.
func TestDeletedFileIsNotAwaited(t *testing.T) {
	for name, tt := range map[string]struct{ command, unread, forgotten bool }{
		"deleted": {command: true, forgotten: true}, "vanished": {}, "moved": {command: true, unread: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir, now := t.TempDir(), time.Now()
			path := filepath.Join(dir, "a.yaml")
			write(t, path, manifest("p", "i"))
			s := newScanner(dir, nil)
			require.Eventually(t, func() bool { settled, _ := s.scan(time.Now()); return settled }, patient, pause)
			require.NoError(t, os.Rename(path, atomicfile.DeletedName(path)))
			if tt.command {
				s.noteDeletion(atomicfile.DeletedName(path))
			}
			if tt.unread {
				write(t, filepath.Join(dir, "b"), manifest("p", "i")) // an unusual name is read after a delay
			}
			_, err := s.scan(now)
			require.NoError(t, err)
			require.Equal(t, tt.forgotten, len(s.held.set().Pods) == 0)
		})
	}
}
