package filetree

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Symlinks, large directories, deep trees and unusual names are removed. Symlink targets are kept.
func TestRemove(t *testing.T) {
	base := t.TempDir()
	outside := filepath.Join(base, "outside")
	require.NoError(t, os.Mkdir(outside, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(outside, "kept"), nil, 0o600))
	tree := filepath.Join(base, "tree")
	deep := tree
	for range 50 {
		deep = filepath.Join(deep, "d")
	}
	require.NoError(t, os.MkdirAll(deep, 0o700))
	for i := range 3000 {
		require.NoError(t, os.WriteFile(filepath.Join(tree, "f"+strconv.Itoa(i)), nil, 0o400))
	}
	require.NoError(t, os.WriteFile(filepath.Join(tree, " \n\xff"), nil, 0o400))
	require.NoError(t, os.Symlink(outside, filepath.Join(tree, "link")))
	require.NoError(t, unix.Mkfifo(filepath.Join(tree, "pipe"), 0o600))
	require.NoError(t, Remove(t.Context(), tree))
	require.NoDirExists(t, tree)
	require.FileExists(t, filepath.Join(outside, "kept"))
}
