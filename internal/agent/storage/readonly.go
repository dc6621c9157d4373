package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// IsReadOnly reports whether a path that could hold data is on a file system that refuses all writes. It attempts no write, which would
// wear out flash memory. It may hang on a network share.
func IsReadOnly(path string) bool {
	if top, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/"); slices.Contains([]string{"sys", "proc", "dev"}, top) {
		return false
	}
	var file unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Stat(path, &file), unix.Statfs(path, &fs)); err != nil {
		return errors.Is(err, unix.EIO) // XFS has shut down
	}
	switch uint32(fs.Type) { //nolint:gosec // the field's type depends on the architecture
	case unix.SQUASHFS_MAGIC, unix.EROFS_SUPER_MAGIC_V1, unix.ISOFS_SUPER_MAGIC: // never writable
		return false
	case unix.EXT4_SUPER_MAGIC:
		if hasExt4Aborted(path, file.Dev) {
			return true
		}
	}
	// Manifests often mount a socket or /etc/localtime without readOnly, and those work on a root that is read-only by design.
	return fs.Flags&unix.ST_RDONLY != 0 && file.Mode&unix.S_IFMT == unix.S_IFDIR
}

// hasExt4Aborted reports whether ext4 has stopped writing after an error. Since Linux 6.12, that does not set the read-only flag. Until
// 6.14 the file system shuts down, so that reading an attribute fails, and later versions show the option emergency_ro.
func hasExt4Aborted(path string, device uint64) bool {
	if _, err := unix.Getxattr(path, "trusted.nodelet", nil); errors.Is(err, unix.EIO) {
		return true
	}
	// The mount table has the option too, but it grows with the number of pods.
	link, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return false
	}
	options, err := readlimit.File(filepath.Join("/proc/fs/ext4", filepath.Base(link), "options"), readlimit.System)
	return err == nil && slices.Contains(strings.Fields(string(options)), "emergency_ro")
}
