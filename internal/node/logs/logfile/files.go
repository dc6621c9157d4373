package logfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/filetree"
)

// A log collector pod can write to these directories, and the agent runs as root. No symlink below the log root is
// therefore followed: each file is opened relative to its open directory.

// openDir opens the directory of the logs of a container.
func openDir(dir string) (*os.File, error) {
	dir = filepath.Clean(dir)
	podDir := filepath.Dir(dir)
	parent, err := os.Open(filepath.Dir(podDir))
	for _, name := range []string{podDir, dir} {
		if err != nil {
			return nil, err
		}
		fd, openErr := unix.Openat(int(parent.Fd()), filepath.Base(name), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		err = errors.Join(pathError("open", name, openErr), parent.Close())
		if openErr == nil {
			parent = os.NewFile(uintptr(fd), name)
		}
	}
	return parent, err
}

// makeDir creates a container's log directory, readable by non-root log collectors.
func makeDir(dir string) error {
	podDir := filepath.Dir(dir)
	rootDir := filepath.Dir(podDir)
	if err := os.MkdirAll(rootDir, 0o755); err != nil {
		return err
	}
	root, err := os.OpenRoot(rootDir)
	if err != nil {
		return err
	}
	for _, name := range []string{podDir, dir} {
		rel, _ := filepath.Rel(rootDir, name)
		if err := root.Mkdir(rel, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return errors.Join(err, root.Close())
		}
	}
	return root.Close()
}

// withParentDir calls f with the open directory of a file and the name of the file there.
func withParentDir(op, path string, f func(dir int, name string) error) error {
	dir, err := openDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	err = f(int(dir.Fd()), filepath.Base(path))
	return errors.Join(pathError(op, path, err), dir.Close())
}

func pathError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: path, Err: err}
}

// open opens a regular file for reading.
func open(path string) (*os.File, error) {
	f, err := openFile(path, unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = pathError("open", path, errors.New("it is not a regular file"))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// create fails if the file exists.
func create(path string, mode fs.FileMode) (*os.File, error) {
	return openFile(path, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, uint32(mode.Perm()))
}

func openFile(path string, flags int, mode uint32) (f *os.File, err error) {
	err = withParentDir("open", path, func(dir int, name string) error {
		fd, err := unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
		if err == nil {
			f = os.NewFile(uintptr(fd), path)
		}
		return err
	})
	return f, err
}

func lstat(path string) (fs.FileInfo, error) {
	f, err := openFile(path, unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	return info, errors.Join(err, f.Close())
}

// remove removes a file, ignoring a missing one.
func remove(path string) error {
	return filetree.IgnoreMissing(withParentDir("remove", path, func(dir int, name string) error { return unix.Unlinkat(dir, name, 0) }))
}

// rename gives a file another name in its directory.
func rename(from, to string, flags uint) error {
	return withParentDir("rename", from, func(dir int, name string) error {
		return unix.Renameat2(dir, name, dir, filepath.Base(to), flags)
	})
}
