package host

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFileSystemOf(t *testing.T) {
	proc, err := FileSystemOf("/proc/self")
	require.NoError(t, err)
	require.Equal(t, "/proc", proc.Mount)
	dir := t.TempDir()
	tempFS, err := FileSystemOf(dir)
	require.NoError(t, err)
	require.Positive(t, tempFS.Total)
	require.LessOrEqual(t, tempFS.Free, tempFS.Total)
	require.True(t, filepath.IsAbs(tempFS.Mount))
	mountFS, err := FileSystemOf(tempFS.Mount)
	require.NoError(t, err)
	require.Equal(t, tempFS.Mount, mountFS.Mount)
	_, err = FileSystemOf(filepath.Join(dir, "none"))
	require.ErrorContains(t, err, "cannot stat the file system of "+dir+"/none: no such file")
}

func TestFileSystemText(t *testing.T) {
	f := FileSystem{Mount: "/var", Total: 3 << 29, Free: 4096, Inodes: 10, InodesFree: 1}
	require.Equal(t, "the file system at /var has 4.0 KiB free of 1.5 GiB", f.String())
	f.InodesFree = 0
	require.Equal(t, "the file system at /var has no free inodes of 10", f.String())
}

func TestSameFileSystem(t *testing.T) {
	same, err := SameFileSystem(t.TempDir(), t.TempDir())
	require.NoError(t, err)
	require.True(t, same)
	same, err = SameFileSystem(t.TempDir(), "/proc")
	require.NoError(t, err)
	require.False(t, same)
	_, err = SameFileSystem("/proc", "/nowhere/at/all")
	require.ErrorContains(t, err, "cannot stat /nowhere/at/all")
}
