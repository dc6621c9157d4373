package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// SetUp makes the directory of a pod and all its volumes. What is there
// already stays as it is, whatever its containers did to it since. All volumes
// that fail are named in one error.
func (m *Manager) SetUp(ctx context.Context, p *corev1.Pod) error {
	if err := checkUID(p.UID); err != nil {
		return err
	}
	// The rest is made when something is put there: in a burst of pods, making
	// directories is what the agent itself spends most on.
	if err := os.MkdirAll(m.PodDir(p.UID), dirMode); err != nil {
		return pod.Errorf(pod.ClassUnknown, ReasonFailedMount, "cannot make the directory of pod %s: %w", pod.KeyOf(p), err)
	}
	var errs []error
	for i := range p.Spec.Volumes {
		if err := ctx.Err(); err != nil {
			return pod.Errorf(pod.ClassCancelled, ReasonFailedMount, "cannot set up the volumes of pod %s: %w", pod.KeyOf(p), err)
		}
		v := &p.Spec.Volumes[i]
		if v.Image != nil {
			continue // it comes with the images of the containers that mount it
		}
		_, err := m.source(ctx, p, v)
		switch {
		case err != nil, v.PersistentVolumeClaim != nil:
		case v.HostPath != nil:
			err = checkHostPath(v.Name, v.HostPath)
		case hasContent(v):
			var kept bool
			kept, err = m.setUpContent(ctx, p, v)
			switch {
			case kept:
				err = nil // Refresh tells of it
			case pod.ClassOf(err) == pod.ClassMissing:
				err = fmt.Errorf("%w; the pod starts when it is", err)
			}
		default:
			err = m.setUpEmptyDir(p, v)
		}
		errs = append(errs, err)
	}
	// The class of the first counts, and what is missing may come at any time.
	slices.SortStableFunc(errs, func(a, b error) int {
		return cmp.Compare(isOther(a), isOther(b))
	})
	return errors.Join(errs...)
}

// isOther is 0 for an error about an object that is not there.
func isOther(err error) int {
	if pod.ClassOf(err) == pod.ClassMissing {
		return 0
	}
	return 1
}

func (m *Manager) emptyDir(uid types.UID, name string) string {
	return filepath.Join(m.PodDir(uid), volumesDir, "kubernetes.io~empty-dir", name)
}

// setUpEmptyDir makes the directory under another name first, so that it never
// exists with a wrong mode: the umask applies to its making, and a
// container may change the mode later, which has to stay.
func (m *Manager) setUpEmptyDir(p *corev1.Pod, v *corev1.Volume) error {
	dir := m.emptyDir(p.UID, v.Name)
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		if err := os.MkdirAll(filepath.Dir(dir), dirMode); err != nil {
			return failed(v.Name, "cannot make its directory: %w", err)
		}
		fresh := filepath.Join(filepath.Dir(dir), "."+v.Name+".new")
		err := os.Mkdir(fresh, 0o700)
		if errors.Is(err, fs.ErrExist) {
			err = nil // left over from an interrupted attempt
		}
		group, mode := fsGroup(p), emptyDirMode(p, v)
		if group != nil {
			err = errors.Join(err, os.Lchown(fresh, -1, int(*group)))
		}
		if err = errors.Join(err, unix.Chmod(fresh, mode)); err != nil {
			return failed(v.Name, "cannot make its directory: %w", err)
		}
		if err := os.Rename(fresh, dir); err != nil {
			return failed(v.Name, "cannot make its directory: %w", err)
		}
	} else if err != nil {
		return failed(v.Name, "cannot look at its directory: %w", err)
	}
	if v.EmptyDir == nil || v.EmptyDir.Medium != corev1.StorageMediumMemory {
		return nil
	}
	mounted, err := isMounted(dir)
	if err != nil || mounted {
		return err
	}
	return mountTmpfs(v.Name, dir, tmpfsOptions(emptyDirMode(p, v), fsGroup(p)), m.tmpfsBytes(p, v))
}

// emptyDirMode returns the mode of a new emptyDir: what its author asks for, and all
// that the group of the pod needs. In one in memory nobody removes the files of others, as in any tmpfs.
func emptyDirMode(p *corev1.Pod, v *corev1.Volume) uint32 {
	mode := uint32(0o777)
	if v.EmptyDir != nil && v.EmptyDir.Medium == corev1.StorageMediumMemory {
		mode = 0o1777
	}
	if v.EmptyDir != nil && v.EmptyDir.Mode != nil {
		mode = uint32(*v.EmptyDir.Mode) & 0o1777
	}
	if fsGroup(p) != nil {
		mode |= 0o770 | setgidBit
	}
	return mode
}

// tmpfsBytes is the smallest of the limits that apply, or 0 for none.
func (m *Manager) tmpfsBytes(p *corev1.Pod, v *corev1.Volume) int64 {
	size := m.memoryBytes
	lower := func(n int64) {
		if n > 0 && (size == 0 || n < size) {
			size = n
		}
	}
	limited := true // the pod as a whole, or each of its containers
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			if list[i].Resources.Limits.Memory().IsZero() {
				limited = false
			}
		}
	}
	if all := p.Spec.Resources; limited || all != nil && !all.Limits.Memory().IsZero() {
		limits := resource.PodLimits(p, resource.PodResourcesOptions{})
		lower(limits.Memory().Value())
	}
	if v.EmptyDir.SizeLimit != nil {
		lower(v.EmptyDir.SizeLimit.Value())
	}
	return size
}

func tmpfsOptions(mode uint32, group *int64) string {
	options := fmt.Sprintf("mode=%#o", mode)
	if group != nil {
		options += fmt.Sprintf(",gid=%d", *group)
	}
	return options
}

// mountTmpfs keeps the content out of swap where the kernel can.
func mountTmpfs(volume, dir, options string, size int64) error {
	if size > 0 {
		options += ",size=" + strconv.FormatInt(size, 10)
	}
	err := unix.Mount("tmpfs", dir, "tmpfs", 0, options+",noswap")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("tmpfs", dir, "tmpfs", 0, options) // before Linux 6.4
	}
	if err != nil {
		return failed(volume, "cannot mount a tmpfs on %s: %w", dir, err)
	}
	return nil
}

// KeepsFromSwap reports whether the kernel can keep volumes in memory out of the swap.
func KeepsFromSwap() bool {
	fd, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return false // it is older than both
	}
	err = unix.FsconfigSetFlag(fd, "noswap")
	return errors.Join(err, unix.Close(fd)) == nil
}

// checkHostPath does what the type asks for. Without a type nothing is
// checked, and the runtime decides about a missing path.
func checkHostPath(volume string, h *corev1.HostPathVolumeSource) error {
	if h.Type == nil || *h.Type == corev1.HostPathUnset {
		return nil
	}
	info, err := os.Stat(h.Path)
	if errors.Is(err, fs.ErrNotExist) {
		switch *h.Type {
		case corev1.HostPathDirectoryOrCreate:
			if err := os.MkdirAll(h.Path, 0o755); err != nil {
				return failed(volume, "cannot make the host directory %s: %w", h.Path, err)
			}
			return nil
		case corev1.HostPathFileOrCreate:
			return createFile(volume, h.Path)
		default:
			return failed(volume, "host path %s must be %s, but does not exist", h.Path, nameOfType(*h.Type))
		}
	}
	if err != nil {
		return failed(volume, "cannot look at host path %s: %w", h.Path, err)
	}
	if want, got := nameOfType(*h.Type), nameOfMode(info.Mode()); want != got {
		return failed(volume, "host path %s must be %s, but is %s", h.Path, want, got)
	}
	return nil
}

// createFile makes an empty file; its directory must exist.
func createFile(volume, path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return failed(volume, "cannot make the host file %s: %w", path, err)
	}
	if err := f.Close(); err != nil {
		return failed(volume, "cannot make the host file %s: %w", path, err)
	}
	return nil
}

// nameOfType says in the words of nameOfMode what has to be there.
func nameOfType(t corev1.HostPathType) string {
	switch t {
	case corev1.HostPathDirectory, corev1.HostPathDirectoryOrCreate:
		return "a directory"
	case corev1.HostPathFile, corev1.HostPathFileOrCreate:
		return "a file"
	case corev1.HostPathSocket:
		return "a socket"
	case corev1.HostPathCharDev:
		return "a character device"
	case corev1.HostPathBlockDev:
		return "a block device"
	default:
		return fmt.Sprintf("of type %q", t)
	}
}

func nameOfMode(mode fs.FileMode) string {
	switch {
	case mode.IsDir():
		return "a directory"
	case mode.IsRegular():
		return "a file"
	case mode&fs.ModeSocket != 0:
		return "a socket"
	case mode&fs.ModeCharDevice != 0:
		return "a character device"
	case mode&fs.ModeDevice != 0:
		return "a block device"
	case mode&fs.ModeNamedPipe != 0:
		return "a pipe"
	}
	return "something else"
}
