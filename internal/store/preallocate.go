package store

import (
	"os"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host"
)

const (
	// headroom is the disk space that is allocated beyond the last used page. It is renewed when half of it is left.
	headroom = 2 << 20
	// minFreeBytes must be free to renew the headroom: the runtime needs the last bytes of a disk to remove containers.
	minFreeBytes = 8 * headroom
)

// preallocate allocates blocks for future commits, so that evictions and deletions can be stored on a full disk. It is
// best effort, and does not help on a copy-on-write file system.
func preallocate(path string, db *bbolt.DB) {
	const blockSize = 512 // the unit of st_blocks
	var used int64
	var st unix.Stat_t
	err := db.View(func(tx *bbolt.Tx) error { used = tx.Size(); return unix.Stat(path, &st) })
	if err != nil || st.Blocks*blockSize >= used+headroom/2 {
		return
	}
	if disk, err := host.FileSystemOf(path); err != nil || disk.Free < minFreeBytes {
		return
	}
	if f, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil {
		_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, used+headroom)
		_ = f.Close()
	}
}
