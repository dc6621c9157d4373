package host

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/printable"
)

// FileSystem is the usage of a mounted file system. Sizes are in bytes; Free excludes the blocks reserved for root.
type FileSystem struct {
	Mount      string // mount point
	Total      uint64
	Free       uint64
	Inodes     uint64 // zero where the file system does not count them
	InodesFree uint64
}

// FileSystemOf returns the file system that holds a path.
func FileSystemOf(path string) (FileSystem, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return FileSystem{}, fmt.Errorf("cannot stat the file system of %s: %w", path, err)
	}
	block := uint64(max(st.Frsize, 0))
	return FileSystem{
		Mount: mountOf(path), Total: st.Blocks * block, Free: st.Bavail * block,
		Inodes: st.Files, InodesFree: st.Ffree,
	}, nil
}

// String describes the free space, for disk-full messages.
func (f FileSystem) String() string {
	if f.Inodes > 0 && f.InodesFree == 0 {
		return fmt.Sprintf("the file system at %s has no free inodes of %d", f.Mount, f.Inodes)
	}
	return fmt.Sprintf("the file system at %s has %s free of %s", f.Mount, printable.Bytes(f.Free), printable.Bytes(f.Total))
}

// mountOf returns the highest ancestor on the same device. It misses bind mounts within a file system, which do
// not affect the free space.
func mountOf(path string) string {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "/"
	}
	device := func(path string) (uint64, bool) {
		var st unix.Stat_t
		err := unix.Lstat(path, &st)
		return st.Dev, err == nil
	}
	pathDevice, known := device(path)
	for known && path != string(os.PathSeparator) {
		parentDevice, known := device(filepath.Dir(path))
		if !known || parentDevice != pathDevice {
			return path
		}
		path = filepath.Dir(path)
	}
	return path
}

// SameFileSystem reports whether two paths are on one file system.
func SameFileSystem(a, b string) (bool, error) {
	var x, y unix.Stat_t
	if err := unix.Stat(a, &x); err != nil {
		return false, fmt.Errorf("cannot stat %s: %w", a, err)
	}
	if err := unix.Stat(b, &y); err != nil {
		return false, fmt.Errorf("cannot stat %s: %w", b, err)
	}
	return x.Dev == y.Dev, nil
}
