package volumecheck

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/pod"
)

// This file checks the volumes of a container for changes. It reads only metadata, and reports what it cannot rule out as a change.

const (
	// maxCheckTime limits the check of all volumes of a container.
	maxCheckTime = time.Minute
	// maxChangePath limits the bytes of a path that a change names.
	maxChangePath = 256
)

// FindChange returns the first change in the volumes of a container since the given time.
func FindChange(ctx context.Context, m Volumes, p *corev1.Pod, container string, since time.Time, listing pod.Listing) pod.DataChange {
	c, _ := pod.Find(&p.Spec, container)
	if len(c.VolumeDevices) > 0 {
		return pod.DataChange{Kind: pod.HiddenBySpecialFile, Name: c.VolumeDevices[0].Name}
	}
	ctx, cancel := context.WithTimeout(ctx, maxCheckTime)
	defer cancel()
	for _, mount := range c.VolumeMounts {
		change := await(ctx, func() pod.DataChange {
			return checkMount(ctx, m, p, c, mount, fileCheck{since: since, listing: listing})
		})
		if ctx.Err() != nil {
			change = pod.DataChange{Kind: pod.HiddenByTimeout}
		}
		if change.Exists() {
			change.Name = mount.Name
			return change
		}
	}
	return pod.DataChange{}
}

// await returns the result of read, or zero once ctx is done. A disk that hangs blocks read in the kernel, where no context reaches it.
func await[T any](ctx context.Context, read func() T) (result T) {
	done := make(chan T, 1)
	go func() { done <- read() }()
	select {
	case result = <-done:
	case <-ctx.Done():
	}
	return result
}

// checkMount checks one mount. It checks the whole volume for a subPathExpr, whose value may have changed.
func checkMount(
	ctx context.Context, m Volumes, p *corev1.Pod, c *corev1.Container, mount corev1.VolumeMount, check fileCheck,
) pod.DataChange {
	v, _ := pod.FindVolume(&p.Spec, mount.Name)
	dir := m.HostPath(p, v.Name)
	if pod.IsEmptyDir(v) {
		dir = m.EmptyDir(p.UID, v.Name)
	}
	switch isLasting := !mount.ReadOnly && pod.DurableVolumeKind(v) != ""; {
	case isLasting && dir == "": // NFS or CSI
		return pod.DataChange{Kind: pod.HiddenByFileSystem}
	case isLasting:
		return checkTree(ctx, filepath.Join(dir, mount.SubPath), check)
	case dir != "" && !pod.Injected(c):
		return findSocket(ctx, filepath.Join(dir, mount.SubPath), pod.IsEmptyDir(v))
	}
	return pod.DataChange{}
}

// findSocket looks for a socket at the top of a mount, or with descends in all of it. A database is reached through its socket also in
// an emptyDir, or in a read-only mount, and the TCP counters do not show that.
func findSocket(ctx context.Context, path string, descends bool) pod.DataChange {
	info, err := os.Stat(path)
	if err == nil && info.Mode().Type() == fs.ModeSocket {
		return pod.DataChange{Kind: pod.HiddenBySpecialFile}
	}
	if err != nil || !info.IsDir() {
		return changeOfError(err)
	}
	return walk(ctx, path, func(dir int, name string) (bool, pod.ChangeKind) {
		var st unix.Stat_t
		if unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFSOCK {
			return false, pod.HiddenBySpecialFile
		}
		return descends && st.Mode&unix.S_IFMT == unix.S_IFDIR, ""
	})
}

// changeError ends a check at the file that counts as a change.
type changeError struct {
	kind pod.ChangeKind
	file string
}

func (e *changeError) Error() string { return string(e.kind) + ": " + e.file }

func changeOfError(err error) pod.DataChange {
	if found, isChange := errors.AsType[*changeError](err); isChange {
		return pod.DataChange{Kind: found.kind, File: found.file[max(0, len(found.file)-maxChangePath):]}
	}
	if err != nil {
		return pod.DataChange{Kind: pod.HiddenByReadError}
	}
	return pod.DataChange{}
}

// checkTree checks a file or a directory tree, including the file systems that are mounted in it. It follows no symlink in the
// tree, because the container resolves those in its own mounts.
func checkTree(ctx context.Context, path string, check fileCheck) pod.DataChange {
	path, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return pod.DataChange{Kind: pod.ChangeInFile} // it existed when the container started
	} else if err != nil {
		return changeOfError(err)
	}
	if hash, covered := hashTop(path); strings.Contains(check.listing.Hashes, hash) {
		check.sameDirs = covered
	}
	if isDir, kind := check.classify(unix.AT_FDCWD, path); !isDir || kind != "" {
		return pod.DataChange{Kind: kind}
	}
	return walk(ctx, path, check.classify)
}

// walk returns the first change that classify finds below a directory. The directory itself may be a symlink.
func walk(ctx context.Context, path string, classify func(dir int, name string) (descends bool, _ pod.ChangeKind)) pod.DataChange {
	root, err := filetree.OpenDir(path + "/.")
	if err != nil {
		return changeOfError(err)
	}
	defer root.Close() //nolint:errcheck // it was only read
	var w filetree.Walker
	w.Enter = func(dir *os.File) (subdirs []string, _ error) {
		err := filetree.EachName(ctx, dir, func(name string) error {
			descends, kind := classify(int(dir.Fd()), name)
			if kind != "" {
				file, _ := filepath.Rel(path, w.Path(name)) // the walker's path begins with the root
				return &changeError{kind, file}
			}
			if descends {
				subdirs = append(subdirs, name)
			}
			return nil
		})
		return subdirs, err
	}
	return changeOfError(w.Walk(ctx, root))
}

// fileCheck compares files with a time.
type fileCheck struct {
	since    time.Time
	listing  pod.Listing
	sameDirs [][2]uint64 // the directories whose entries are as in the listing
	trusted  []uint64    // the devices whose file systems are known to stamp every change
}

// classify returns the kind of change that one file counts as, or "".
func (c *fileCheck) classify(dir int, name string) (isDir bool, _ pod.ChangeKind) {
	var st unix.Stat_t
	if err := unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW); filetree.Vanished(err) {
		return false, pod.ChangeInFile
	} else if err != nil {
		return false, pod.HiddenByReadError
	}
	changed := st.Ctim
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		// Entry scripts set the mode and owner of the data directory at each start, so its ctime does not count if its entries are known
		// to be the same. The mtime alone proves nothing, because cp -a and tar put it back.
		isDir = true
		if c.listing.Before == "" || slices.Contains(c.sameDirs, [2]uint64{st.Dev, st.Ino}) {
			changed = st.Mtim
		}
	case unix.S_IFREG, unix.S_IFLNK:
	default:
		return false, pod.HiddenBySpecialFile
	}
	if changed.Nsec == 0 { // the file system may store only seconds
		changed.Sec++
	}
	if !time.Unix(changed.Unix()).Before(c.since) {
		return false, pod.ChangeInFile
	}
	if !slices.Contains(c.trusted, st.Dev) {
		if !filetree.IsOnLocalDisk(dir, name) {
			return false, pod.HiddenByFileSystem
		}
		c.trusted = append(c.trusted, st.Dev)
	}
	return isDir, ""
}
