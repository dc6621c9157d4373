package volumes

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"syscall"

	corev1 "k8s.io/api/core/v1"
)

// setgidBit is the bit in a mode of the system.
const setgidBit = 0o2000

// fsGroup returns the group that owns the volumes of a pod, nil for none.
func fsGroup(p *corev1.Pod) *int64 {
	if p.Spec.SecurityContext == nil {
		return nil
	}
	return p.Spec.SecurityContext.FSGroup
}

func ownerOf(info fs.FileInfo) (user, group int64) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return -1, -1
	}
	return int64(st.Uid), int64(st.Gid)
}

// Bits that the group of a pod needs.
const (
	groupFileBits = 0o660
	groupDirBits  = 0o770
)

// SetGroup makes a group the owner of all that is in a directory, and lets it read
// and write there. It follows no links and leaves alone what is mounted inside. With
// the policy OnRootMismatch it looks at the directory itself alone.
func SetGroup(ctx context.Context, dir string, group int64, policy *corev1.PodFSGroupChangePolicy) error {
	top, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = giveAll(ctx, top, group, policy != nil && *policy == corev1.FSGroupChangeOnRootMismatch)
	return errors.Join(err, top.Close())
}

func giveAll(ctx context.Context, top *os.File, group int64, onMismatch bool) error {
	info, err := top.Stat()
	if err != nil {
		return err
	}
	if _, gid := ownerOf(info); onMismatch && gid == group && info.Mode()&fs.ModeSetgid != 0 &&
		info.Mode().Perm()&groupDirBits == groupDirBits {
		return nil
	}
	w := walker{enter: func(dir *os.File) ([]string, error) { return giveBelow(ctx, dir, deviceOf(info), group) }}
	if err := w.walk(ctx, top); err != nil {
		return err
	}
	// The directory itself comes last: it tells that the rest is done.
	return inRoot(top, func(root *os.Root) error { return give(root, ".", info, group) })
}

// giveBelow gives what is in a directory to the group, unless it is on another device.
func giveBelow(ctx context.Context, dir *os.File, device uint64, group int64) (below []string, err error) {
	err = inRoot(dir, func(root *os.Root) error {
		return eachName(ctx, dir, func(name string) error {
			info, err := root.Lstat(name)
			if err == nil && deviceOf(info) == device {
				if info.IsDir() {
					below = append(below, name)
				}
				err = give(root, name, info, group)
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil // another pod that uses the claim removed it
			}
			return err
		})
	})
	return below, err
}

// inRoot calls f with an open directory as a root, out of which no link leads.
func inRoot(dir *os.File, f func(*os.Root) error) error {
	root, err := os.OpenRoot("/proc/self/fd/" + strconv.FormatUint(uint64(dir.Fd()), 10))
	if err != nil {
		return err
	}
	return errors.Join(f(root), root.Close())
}

func give(root *os.Root, path string, info fs.FileInfo, group int64) error {
	if _, gid := ownerOf(info); gid != group {
		if err := root.Lchown(path, -1, int(group)); err != nil {
			return err
		}
	}
	mode := info.Mode()
	switch {
	case mode.IsDir():
		mode |= groupDirBits | fs.ModeSetgid
	case mode.IsRegular():
		mode |= groupFileBits
	default:
		return nil // links have no mode, and to open a device could do something
	}
	if mode == info.Mode() {
		return nil
	}
	return root.Chmod(path, mode)
}

func deviceOf(info fs.FileInfo) uint64 {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0
	}
	return st.Dev
}
