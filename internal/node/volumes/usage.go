package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Usage is file system usage.
type Usage struct{ Bytes, Inodes int64 }

// Usage measures an emptyDir. It follows no symlinks, counts hard links once, and skips foreign mounts and concurrently removed
// files. With an error, the result is a lower bound.
func (m *Manager) Usage(ctx context.Context, p *corev1.Pod, volume string) (Usage, error) {
	var counter usageCounter
	err := m.withEmptyDir(p, volume, "measure", func(dir *os.File) error { return counter.measure(ctx, dir) })
	return counter.Usage, err
}

// UsageExcludingVolumes measures a pod's hosts file and termination messages, whose size containers control.
func (m *Manager) UsageExcludingVolumes(ctx context.Context, uid types.UID) (Usage, error) {
	if err := checkUID(uid); err != nil {
		return Usage{}, err
	}
	used, err := usageOf(ctx, m.PodDir(uid), volumesDir, subPathsDir)
	if err != nil {
		return used, fmt.Errorf("cannot measure the directory of pod %s: %w", uid, err)
	}
	return used, nil
}

// usageOf measures a directory, excluding the given names.
func usageOf(ctx context.Context, dir string, exclude ...string) (Usage, error) {
	return (&usageCounter{exclude: exclude}).count(ctx, dir)
}

// usageWithSubvolumes measures a directory that has no mount in it. It includes btrfs subvolumes, which have their own device numbers.
func usageWithSubvolumes(ctx context.Context, dir string) (Usage, error) {
	return (&usageCounter{entersOtherDevices: true}).count(ctx, dir)
}

type usageCounter struct {
	Usage

	exclude            []string // top-level names
	entersOtherDevices bool
	linked             map[inode]bool // hard-linked files already counted
}

func (c *usageCounter) count(ctx context.Context, dir string) (Usage, error) {
	rootDir, err := openRootDir(dir)
	if err != nil {
		return Usage{}, err
	}
	err = c.measure(ctx, rootDir)
	return c.Usage, errors.Join(err, rootDir.Close())
}

func (c *usageCounter) measure(ctx context.Context, rootDir *os.File) error {
	rootStat, rootMount, err := statAt(int(rootDir.Fd()), "")
	if err != nil {
		return err
	}
	c.linked = map[inode]bool{}
	c.add(&rootStat)
	w := walker{enter: func(dir *os.File) (subdirs []string, err error) {
		err = eachName(ctx, dir, func(name string) error {
			if dir == rootDir && slices.Contains(c.exclude, name) {
				return nil
			}
			st, mount, err := statAt(int(dir.Fd()), name)
			isOutside := mount != rootMount || inodeIn(&st).device != inodeIn(&rootStat).device
			if err != nil || (isOutside && !c.entersOtherDevices) {
				if vanished(err) {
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
	return w.walk(ctx, rootDir)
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

// FullMemoryVolume returns the name of an emptyDir in memory that has used up most of its size, or "". Its files count toward the
// pod's memory limit, and outlast the container that wrote them.
func (m *Manager) FullMemoryVolume(p *corev1.Pod) string {
	const fullPercent = 80 // processes need the rest
	for i := range p.Spec.Volumes {
		var stat unix.Statfs_t
		v := &p.Spec.Volumes[i]
		if v.EmptyDir != nil && v.EmptyDir.Medium == corev1.StorageMediumMemory && unix.Statfs(m.emptyDir(p.UID, v.Name), &stat) == nil &&
			stat.Type == unix.TMPFS_MAGIC && (stat.Blocks-stat.Bfree)*100 > stat.Blocks*fullPercent && !m.hasForeignMount(p, v.Name) {
			return v.Name
		}
	}
	return ""
}
