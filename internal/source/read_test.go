package source

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReadDir checks that each unreadable file is reported, and that a FIFO does not block.
func TestReadDir(t *testing.T) {
	dir := t.TempDir()
	pipe, good := filepath.Join(dir, "pipe.yaml"), filepath.Join(dir, "web.yaml")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	write(t, good, manifest("web", "i"))
	files, err := ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 2)
	require.Equal(t, "cannot read "+pipe+": it is not a regular file but a pipe", files[pipe].Problems[0].Message)
	require.Len(t, files[good].Objects, 1)
}
