package volumecheck

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/pod"
)

// This file searches the volumes of a container for changes. It reads only metadata. A change that it cannot rule out is a trace too.

const (
	// maxSearchTime limits the search of all volumes of a container.
	maxSearchTime = time.Minute
	// maxTracePath limits the bytes of a path that a trace names.
	maxTracePath = 256
	// zfsSuperMagic identifies OpenZFS, which is not part of the kernel.
	zfsSuperMagic = 0x2fc12fc1
)

// FindChange returns the first trace in the volumes of a container since the given time.
func FindChange(ctx context.Context, m Volumes, p *corev1.Pod, container string, since time.Time) pod.Trace {
	c, _ := pod.Find(&p.Spec, container)
	if len(c.VolumeDevices) > 0 {
		return pod.Trace{Kind: pod.TraceSpecialFile, Name: c.VolumeDevices[0].Name}
	}
	ctx, cancel := context.WithTimeout(ctx, maxSearchTime)
	defer cancel()
	for _, mount := range c.VolumeMounts {
		// A disk that hangs blocks the goroutine in the kernel, where no context reaches it.
		found := make(chan pod.Trace, 1)
		go func() { found <- searchMount(ctx, m, p, c, mount, since) }()
		var trace pod.Trace
		select {
		case trace = <-found:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			trace = pod.Trace{Kind: pod.TraceLongSearch}
		}
		if trace.Exists() {
			trace.Name = mount.Name
			return trace
		}
	}
	return pod.Trace{}
}

// searchMount searches one mount. It searches the whole volume for a subPathExpr, whose value may have changed.
func searchMount(
	ctx context.Context, m Volumes, p *corev1.Pod, c *corev1.Container, mount corev1.VolumeMount, since time.Time,
) pod.Trace {
	v, _ := pod.FindVolume(&p.Spec, mount.Name)
	dir := m.HostPath(p, v.Name)
	if pod.IsEmptyDir(v) {
		dir = m.EmptyDir(p.UID, v.Name)
	}
	switch isLasting := !mount.ReadOnly && pod.DurableVolumeKind(v) != ""; {
	case isLasting && dir == "": // NFS or CSI
		return pod.Trace{Kind: pod.TraceFileSystem}
	case isLasting:
		return searchTree(ctx, filepath.Join(dir, mount.SubPath), since)
	case dir != "" && !pod.Injected(c):
		return findSocket(ctx, filepath.Join(dir, mount.SubPath))
	}
	return pod.Trace{}
}

// findSocket looks for a socket at the top of a mount. A database is reached through its socket also in an emptyDir, or in a
// read-only mount, and the TCP counters do not show that.
func findSocket(ctx context.Context, path string) (trace pod.Trace) {
	info, err := os.Stat(path)
	if err == nil && info.Mode().Type() == fs.ModeSocket {
		return pod.Trace{Kind: pod.TraceSpecialFile}
	}
	if err != nil || !info.IsDir() {
		return traceOfError(err)
	}
	dir, err := os.Open(path)
	if err != nil {
		return traceOfError(err)
	}
	defer dir.Close() //nolint:errcheck // it was only read
	err = filetree.EachName(ctx, dir, func(name string) error {
		var st unix.Stat_t
		if unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFSOCK {
			return &traceError{pod.TraceSpecialFile, name}
		}
		return nil
	})
	return traceOfError(err)
}

// traceError ends a search at the file that is a trace.
type traceError struct {
	kind pod.TraceKind
	file string
}

func (e *traceError) Error() string { return string(e.kind) + ": " + e.file }

func traceOfError(err error) pod.Trace {
	if found, isTrace := errors.AsType[*traceError](err); isTrace {
		return pod.Trace{Kind: found.kind, File: found.file[max(0, len(found.file)-maxTracePath):]}
	}
	if err != nil {
		return pod.Trace{Kind: pod.TraceUnreadable}
	}
	return pod.Trace{}
}

// searchTree searches a file or a directory tree, including the file systems that are mounted in it. It follows no symlink in the
// tree, because the container resolves those in its own mounts.
func searchTree(ctx context.Context, path string, since time.Time) pod.Trace {
	path, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return pod.Trace{Kind: pod.TraceChangedFile} // it existed when the container started
	} else if err != nil {
		return traceOfError(err)
	}
	search := changeSearch{since: since}
	if isDir, kind := search.check(unix.AT_FDCWD, path); !isDir || kind != "" {
		return pod.Trace{Kind: kind}
	}
	root, err := filetree.OpenDir(path)
	if err != nil {
		return traceOfError(err)
	}
	defer root.Close() //nolint:errcheck // it was only read
	var w filetree.Walker
	w.Enter = func(dir *os.File) (subdirs []string, _ error) {
		err := filetree.EachName(ctx, dir, func(name string) error {
			isDir, kind := search.check(int(dir.Fd()), name)
			if kind != "" {
				file, _ := filepath.Rel(path, w.Path(name)) // the walker's path begins with the root
				return &traceError{kind, file}
			}
			if isDir {
				subdirs = append(subdirs, name)
			}
			return nil
		})
		return subdirs, err
	}
	return traceOfError(w.Walk(ctx, root))
}

// changeSearch compares files with a time.
type changeSearch struct {
	since   time.Time
	trusted []uint64 // the devices whose file systems are known to stamp every change
}

// check returns the kind of trace that one file is, or "".
func (s *changeSearch) check(dir int, name string) (isDir bool, _ pod.TraceKind) {
	var st unix.Stat_t
	if err := unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW); filetree.Vanished(err) {
		return false, pod.TraceChangedFile
	} else if err != nil {
		return false, pod.TraceUnreadable
	}
	changed := st.Ctim
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR: // only its entries count, because entry scripts set the mode and owner of the data directory at each start
		isDir, changed = true, st.Mtim
	case unix.S_IFREG, unix.S_IFLNK:
	default:
		return false, pod.TraceSpecialFile
	}
	if changed.Nsec == 0 { // the file system may store only seconds
		changed.Sec++
	}
	if !time.Unix(changed.Unix()).Before(s.since) {
		return false, pod.TraceChangedFile
	}
	if !slices.Contains(s.trusted, st.Dev) {
		if !stampsEveryChange(dir, name) {
			return false, pod.TraceFileSystem
		}
		s.trusted = append(s.trusted, st.Dev)
	}
	return isDir, ""
}

// stampsEveryChange reports whether the file system of a file stamps each change with this machine's clock, also a write through a
// memory map.
func stampsEveryChange(dir int, name string) bool {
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
