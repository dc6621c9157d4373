package storage

import (
	"errors"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// IsReadOnly reports whether a path that could hold data is on a file system that refuses all writes. Repeating the call causes no
// writes, which would wear out flash memory. It may hang on a network share.
func IsReadOnly(path string, survived *SurvivedErrors) bool {
	if top, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/"); slices.Contains([]string{"sys", "proc", "dev"}, top) {
		return false
	}
	var file unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Stat(path, &file), unix.Statfs(path, &fs)); err != nil {
		return errors.Is(err, unix.EIO) // XFS has shut down
	}
	hasReadOnlyFlag := fs.Flags&unix.ST_RDONLY != 0
	switch uint32(fs.Type) { // the field's type depends on the architecture
	case unix.SQUASHFS_MAGIC, unix.EROFS_SUPER_MAGIC_V1, unix.ISOFS_SUPER_MAGIC: // never writable
		return false
	case unix.EXT4_SUPER_MAGIC:
		name := blockDeviceName(file.Dev)
		// A read-only mount refuses the probe of the journal, whatever the journal's state.
		if showsExt4Abort(path, name) || !hasReadOnlyFlag && hasAbortedJournal(path, name, survived) {
			return true
		}
	}
	// Manifests often mount a socket or /etc/localtime without readOnly, and those work on a root that is read-only by design.
	return hasReadOnlyFlag && file.Mode&unix.S_IFMT == unix.S_IFDIR
}
