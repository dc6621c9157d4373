package filetree

import (
	"context"
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Usage is file system usage.
type Usage struct{ Bytes, Inodes int64 }

// Measure measures a directory, excluding the given names at its top. It follows no symlinks, counts hard links once, and skips mounts
// and concurrently removed files. With an error, the result is a lower bound.
func Measure(ctx context.Context, dir string, exclude ...string) (Usage, error) {
	return (&usageCounter{exclude: exclude}).count(ctx, dir)
}

// MeasureOpen is [Measure] for an open directory.
func MeasureOpen(ctx context.Context, dir *os.File) (Usage, error) {
	var c usageCounter
	err := c.measure(ctx, dir)
	return c.Usage, err
}

// MeasureWithSubvolumes measures a directory that has no mount in it. It includes btrfs subvolumes, which have their own device numbers.
func MeasureWithSubvolumes(ctx context.Context, dir string) (Usage, error) {
	return (&usageCounter{entersOtherDevices: true}).count(ctx, dir)
}

type usageCounter struct {
	Usage

	exclude            []string // top-level names
	entersOtherDevices bool
	linked             map[inode]bool // hard-linked files already counted
}

func (c *usageCounter) count(ctx context.Context, dir string) (Usage, error) {
	rootDir, err := OpenDir(dir)
	if err != nil {
		return Usage{}, err
	}
	err = c.measure(ctx, rootDir)
	return c.Usage, errors.Join(err, rootDir.Close())
}

func (c *usageCounter) measure(ctx context.Context, rootDir *os.File) error {
	rootStat, rootMount, err := StatAt(int(rootDir.Fd()), "")
	if err != nil {
		return err
	}
	c.linked = map[inode]bool{}
	c.add(&rootStat)
	w := Walker{Enter: func(dir *os.File) (subdirs []string, err error) {
		err = EachName(ctx, dir, func(name string) error {
			if dir == rootDir && slices.Contains(c.exclude, name) {
				return nil
			}
			st, mount, err := StatAt(int(dir.Fd()), name)
			isOutside := mount != rootMount || inodeIn(&st).device != inodeIn(&rootStat).device
			if err != nil || (isOutside && !c.entersOtherDevices) {
				if Vanished(err) {
					return nil
				}
				return err
			}
			c.add(&st)
			if st.Mode&unix.S_IFMT == unix.S_IFDIR {
				subdirs = append(subdirs, name)
			}
			return nil
		})
		return subdirs, err
	}}
	return w.Walk(ctx, rootDir)
}

func inodeIn(st *unix.Statx_t) inode { return inode{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino} }

func (c *usageCounter) add(st *unix.Statx_t) {
	if st.Nlink > 1 && st.Mode&unix.S_IFMT != unix.S_IFDIR {
		id := inodeIn(st)
		if c.linked[id] {
			return
		}
		c.linked[id] = true
	}
	const blockSize = 512 // of st_blocks, whatever the file system has
	c.Bytes += int64(st.Blocks) * blockSize
	c.Inodes++
}
