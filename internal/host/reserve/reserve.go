// Package reserve sets aside disk space and inodes for cleaning up a full file system. containerd must write to record
// an exit, or to remove a container or an image.
//
// The reserve is released in portions, because a process that still writes takes any free space at once. Its only state
// is its files, so the agent and commands can share it.
//
// A reserve has 16 MiB, and at most 1/32 of its file system. 512 KiB are released whenever the runtime cannot start, record an
// exit or remove something, and are reserved again when there is room. The state file has 2 MiB of its own, preallocated.
package reserve

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host"
)

// DirName is the name of the subdirectory that holds a reserve.
const DirName = "nodelet-reserve"

const (
	fileBytes    = 64 << 10
	portionFiles = 8
	maxFiles     = 32 * portionFiles // 16 MiB
	// capacityDivisor limits the reserve on a small file system.
	capacityDivisor = 32
	// freeFactor is how many times the reserve must fit into the free space, so that filling it causes no disk pressure.
	freeFactor = 8
	// probeBytes is the free space below which a file system is full. It is well below one portion.
	probeBytes = 2 * fileBytes
)

// Fill creates or replenishes the reserve in dir. It fails while the file system is low on space or inodes.
func Fill(dir string) error {
	disk, err := host.FileSystemOf(dir)
	if err != nil {
		return err
	}
	files := min(maxFiles, disk.Total/capacityDivisor/fileBytes)
	if files < portionFiles {
		return nil
	}
	if disk.Free < freeFactor*files*fileBytes || disk.Inodes > 0 && disk.InodesFree < 2*files {
		return fmt.Errorf("cannot reserve disk space in %s: %v", dir, disk)
	}
	dir = filepath.Join(dir, DirName)
	if err = os.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		err = nil
	}
	for i := uint64(0); i < files && err == nil; i++ {
		path := filepath.Join(dir, strconv.FormatUint(i, 10))
		var st unix.Stat_t
		if unix.Stat(path, &st) != nil || st.Blocks == 0 { // a copy of the directory may be sparse
			err = allocate(path, os.O_CREATE, fileBytes)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot reserve disk space in %s: %w", dir, err)
	}
	return nil
}

// Release frees one portion of the reserve in dir, and reports whether any was left.
func Release(dir string) bool {
	dir = filepath.Join(dir, DirName)
	released := 0
	for i := 0; i < maxFiles && released < portionFiles; i++ {
		if os.Remove(filepath.Join(dir, strconv.Itoa(i))) == nil {
			released++
		}
	}
	return released > 0
}

// DiskFull reports whether the file system of dir has no room for a small file.
func DiskFull(dir string) bool {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil || st.Blocks == 0 {
		return false
	}
	if st.Files > 0 && st.Ffree < portionFiles/2 {
		return true
	}
	// Only an attempt shows whether the blocks that ext4 keeps for root are used up too.
	return st.Bavail*uint64(max(st.Frsize, 0)) < probeBytes && allocate(dir, unix.O_TMPFILE, probeBytes) != nil
}

func allocate(path string, flag int, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|flag, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(f.Fd()), 0, 0, size), f.Close())
}
