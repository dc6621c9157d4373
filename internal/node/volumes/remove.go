package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// removeTree is like os.RemoveAll, but stops at mount boundaries. It checks each open directory's mount ID, because
// mounts can appear after the table was read, and a bind mount may have the same device.
func removeTree(ctx context.Context, dir string) error {
	parent, err := os.Open(filepath.Dir(dir))
	if err != nil {
		return err
	}
	return errors.Join(removeFrom(ctx, parent, filepath.Base(dir)), parent.Close())
}

func removeFrom(ctx context.Context, parent *os.File, name string) error {
	r, err := newRemover(ctx, parent)
	if err != nil {
		return err
	}
	if err := r.begin(parent); err != nil {
		return err
	}
	if isDir, err := r.unlink(parent, name); !isDir {
		return err
	}
	return r.descend(ctx, []string{name})
}

// mountIdentity identifies a file's mount. Before Linux 5.8 only the device is available.
type mountIdentity struct {
	id           uint64
	major, minor uint32
}

// remover removes a tree without crossing mount points.
type remover struct {
	walker

	mount mountIdentity
}

// newRemover returns a remover for the mount that a directory is on.
func newRemover(ctx context.Context, rootDir *os.File) (*remover, error) {
	r := &remover{}
	r.enter = func(dir *os.File) ([]string, error) { return r.removeFiles(ctx, dir) }
	r.leave = func(parent *os.File, name string) error {
		if err := unix.Unlinkat(int(parent.Fd()), name, unix.AT_REMOVEDIR); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("cannot remove %s: %w", r.path(name), err)
		}
		return nil
	}
	var err error
	r.mount, err = mountAt(rootDir)
	return r, err
}

func mountAt(dir *os.File) (mountIdentity, error) {
	var stx unix.Statx_t
	if err := unix.Statx(int(dir.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS|unix.STATX_MNT_ID,
		&stx); err != nil {
		return mountIdentity{}, err
	}
	if stx.Mask&unix.STATX_MNT_ID != 0 {
		// The device is less precise: subvolumes of one mount may have their own.
		return mountIdentity{id: stx.Mnt_id}, nil
	}
	return mountIdentity{major: stx.Dev_major, minor: stx.Dev_minor}, nil
}

// removeFiles removes the files in a directory, and returns the directories. Removing while
// reading makes some file systems skip entries, so it reads again until there are none.
func (r *remover) removeFiles(ctx context.Context, dir *os.File) (subdirs []string, err error) {
	if mount, err := mountAt(dir); err != nil || mount != r.mount {
		if err == nil {
			err = errors.New("it is a mount")
		}
		return nil, fmt.Errorf("cannot remove %s: %w", r.path(""), err)
	}
	for removedAny := true; removedAny; {
		removedAny, subdirs = false, nil
		if _, err := dir.Seek(0, io.SeekStart); err != nil {
			return nil, fmt.Errorf("cannot list %s: %w", r.path(""), err)
		}
		err := eachName(ctx, dir, func(name string) error {
			isDir, err := r.unlink(dir, name)
			if isDir {
				subdirs = append(subdirs, name)
			}
			removedAny = removedAny || !isDir
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return subdirs, nil
}

// unlink removes a file from a directory, unless it is a directory itself.
func (r *remover) unlink(dir *os.File, name string) (isDir bool, err error) {
	err = unix.Unlinkat(int(dir.Fd()), name, 0)
	switch {
	case err == nil, errors.Is(err, unix.ENOENT):
		return false, nil
	case errors.Is(err, unix.EISDIR):
		return true, nil
	case errors.Is(err, unix.EPERM): // some file systems return this for a directory
		var st unix.Stat_t
		if unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			return true, nil
		}
	}
	return false, fmt.Errorf("cannot remove %s: %w", r.path(name), err)
}
