package volumes

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// A foreign mount is a mount that nodelet did not create, such as a share that a container has mounted with Bidirectional propagation.
// Its files are not the pod's, so nodelet neither deletes, measures nor changes them (INV-15). Code that does so to a tree compares
// the mountIdentity of each entry with the root's. The root of an emptyDir can be covered too, so it is opened with openEmptyDir.

var errForeignMount = errors.New("it is a mount")

// mountIdentity identifies a file's mount. A device number cannot: a bind mount has the device of its source. Before Linux 5.8 only
// the device is available.
type mountIdentity struct {
	id           uint64
	major, minor uint32
}

// statAt returns the status and the mount of a directory entry, or of dir itself if name is empty. It follows no symlink. It uses cached
// attributes, because the entry may be the mount point of a share whose server is down.
func statAt(dir int, name string) (stx unix.Statx_t, _ mountIdentity, _ error) {
	const flags = unix.AT_EMPTY_PATH | unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC
	if err := unix.Statx(dir, name, flags, unix.STATX_BASIC_STATS|unix.STATX_MNT_ID, &stx); err != nil {
		return stx, mountIdentity{}, err
	}
	if stx.Mask&unix.STATX_MNT_ID != 0 {
		return stx, mountIdentity{id: stx.Mnt_id}, nil
	}
	return stx, mountIdentity{major: stx.Dev_major, minor: stx.Dev_minor}, nil
}

func mountAt(dir *os.File) (mountIdentity, error) {
	_, mount, err := statAt(int(dir.Fd()), "")
	return mount, err
}

// isCovered reports whether another mount covers an entry of a directory of this mount.
func (m mountIdentity) isCovered(dir *os.File, name string) bool {
	_, mount, err := statAt(int(dir.Fd()), name)
	return err == nil && mount != m
}

// check returns errForeignMount for an open directory of another mount. A mount can appear between isCovered and the opening.
func (m mountIdentity) check(dir *os.File) error {
	mount, err := mountAt(dir)
	if err == nil && mount != m {
		return errForeignMount
	}
	return err
}

// openEmptyDir opens the directory of an emptyDir. It returns errForeignMount if a foreign mount covers the directory.
func (h *host) openEmptyDir(p *corev1.Pod, volume string) (*os.File, error) {
	path := h.emptyDir(p.UID, volume)
	_, parent, parentErr := statAt(unix.AT_FDCWD, filepath.Dir(path)+"/.")
	_, top, err := statAt(unix.AT_FDCWD, path)
	if err = cmp.Or(err, parentErr); err != nil {
		return nil, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	if top != parent {
		if v, found := findVolume(&p.Spec, volume); !found || !pod.InMemory(v) && !pod.OnHugePages(v) {
			return nil, errForeignMount
		}
		if err := checkOwnMemoryMount(path); err != nil {
			return nil, err
		}
	}
	dir, err := openRootDir(path)
	if err != nil {
		return nil, err
	}
	if err := top.check(dir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

// checkOwnMemoryMount returns errForeignMount unless a path has only one file system, a whole tmpfs or hugetlbfs. SetUp mounts before any
// container runs, so a second file system is foreign whatever its type.
func checkOwnMemoryMount(path string) error {
	path = filepath.Join(resolveSymlinks(filepath.Dir(path)), filepath.Base(path))
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	if err != nil {
		return err
	}
	if len(mounts) == 0 {
		return errForeignMount
	}
	// The table also lists a mount that propagation has copied below a bind mount of the agent's directory. It has the same device.
	for _, m := range mounts {
		isMemory := m.FSType == "tmpfs" || m.FSType == "hugetlbfs"
		if !isMemory || m.Root != "/" || m.Major != mounts[0].Major || m.Minor != mounts[0].Minor {
			return errForeignMount
		}
	}
	return nil
}

// hasForeignMount reports whether a foreign mount covers an emptyDir.
func (h *host) hasForeignMount(p *corev1.Pod, volume string) bool {
	dir, err := h.openEmptyDir(p, volume)
	if err == nil {
		_ = dir.Close() // it was not used
	}
	return errors.Is(err, errForeignMount)
}
