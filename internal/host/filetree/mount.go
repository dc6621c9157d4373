package filetree

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// zfsSuperMagic identifies OpenZFS, which is not part of the kernel.
const zfsSuperMagic = 0x2fc12fc1

// ErrOtherMount means that a file is on another mount than the root of its tree.
var ErrOtherMount = errors.New("it is a mount")

// Mount identifies a file's mount. A device number cannot: a bind mount has the device of its source. Before Linux 5.8 only
// the device is available.
type Mount struct {
	id           uint64
	major, minor uint32
}

// StatAt returns the status and the mount of a directory entry, or of dir itself if name is empty. It follows no symlink. It uses cached
// attributes, because the entry may be the mount point of a share whose server is down.
func StatAt(dir int, name string) (stx unix.Statx_t, _ Mount, _ error) {
	const flags = unix.AT_EMPTY_PATH | unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC
	if err := unix.Statx(dir, name, flags, unix.STATX_BASIC_STATS|unix.STATX_MNT_ID, &stx); err != nil {
		return stx, Mount{}, err
	}
	if stx.Mask&unix.STATX_MNT_ID != 0 {
		return stx, Mount{id: stx.Mnt_id}, nil
	}
	return stx, Mount{major: stx.Dev_major, minor: stx.Dev_minor}, nil
}

// MountOf returns the mount of an open directory.
func MountOf(dir *os.File) (Mount, error) {
	_, mount, err := StatAt(int(dir.Fd()), "")
	return mount, err
}

// IsCovered reports whether another mount covers an entry of a directory of this mount.
func (m Mount) IsCovered(dir *os.File, name string) bool {
	_, mount, err := StatAt(int(dir.Fd()), name)
	return err == nil && mount != m
}

// Check returns ErrOtherMount for an open directory of another mount. A mount can appear between IsCovered and the opening.
func (m Mount) Check(dir *os.File) error {
	mount, err := MountOf(dir)
	if err == nil && mount != m {
		return ErrOtherMount
	}
	return err
}

// IsOnLocalDisk reports whether a file is on a known local file system. Those report the blocks that a file uses, and stamp each
// change with this machine's clock, also a write through a memory map.
func IsOnLocalDisk(dir int, name string) bool {
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd) //nolint:errcheck // it was only inspected
	var fileSystem unix.Statfs_t
	if unix.Fstatfs(fd, &fileSystem) != nil {
		return false
	}
	switch uint32(fileSystem.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, zfsSuperMagic, unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false
}
