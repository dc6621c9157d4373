package store

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

func TestRealCommitsOnFullDisk(t *testing.T) {
	needs.Isolation(t)
	dir := t.TempDir()
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"))
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, 0)) })
	s, err := Open(filepath.Join(dir, "state.db"))
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	require.NoError(t, s.PutMeta("large", make([]byte, headroom)), "this write consumes the preallocated space")
	require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 24<<20), 0o600), syscall.ENOSPC)
	s = reopen(t, s)
	for i := range 100 {
		require.NoError(t, s.Put(instance(strconv.Itoa(i))))
	}
}
