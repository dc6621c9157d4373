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

// walker traverses a tree of any depth with at most three open directories. It moves by relative name and "..", because
// full paths are slow to resolve and limited to 4096 bytes. If a directory is moved concurrently, it descends again
// from the root.
type walker struct {
	// enter visits a directory and returns the subdirectories to descend into.
	enter func(dir *os.File) (subdirs []string, err error)
	// leave, if set, is called after a directory's subtree is done.
	leave func(parent *os.File, name string) error
	// skip, if set, reports whether to continue without a directory that cannot be opened.
	skip func(error) bool

	rootDir, current *os.File
	stack            []frame // from the root to the current directory
}

type frame struct {
	name    string
	id      inode
	subdirs []string // unvisited subdirectories
}

type inode struct{ device, number uint64 }

// walk traverses the tree of an open directory.
func (w *walker) walk(ctx context.Context, rootDir *os.File) error {
	if err := w.begin(rootDir); err != nil {
		return err
	}
	subdirs, err := w.enter(rootDir)
	if err != nil {
		return err
	}
	return w.descend(ctx, subdirs)
}

func (w *walker) begin(rootDir *os.File) error {
	id, err := inodeOf(rootDir)
	w.rootDir, w.current, w.stack = rootDir, rootDir, []frame{{name: rootDir.Name(), id: id}}
	return err
}

// descend walks the given subdirectories of the root.
func (w *walker) descend(ctx context.Context, subdirs []string) (err error) {
	w.stack[0].subdirs = subdirs
	for err == nil {
		here := &w.stack[len(w.stack)-1]
		left := len(here.subdirs)
		switch {
		case ctx.Err() != nil:
			err = ctx.Err()
		case left > 0:
			name := here.subdirs[left-1]
			here.subdirs = here.subdirs[:left-1]
			err = w.down(name)
		case len(w.stack) > 1:
			err = w.up()
		default:
			return w.setCurrent(w.rootDir)
		}
	}
	return errors.Join(err, w.setCurrent(w.rootDir))
}

// path returns the path of an entry in the current directory.
func (w *walker) path(name string) string {
	var parts []string
	for _, p := range w.stack {
		parts = append(parts, p.name)
	}
	return filepath.Join(append(parts, name)...)
}

func (w *walker) down(name string) error {
	dir, id, err := openDir(w.current, name)
	if vanished(err) || err != nil && w.skip != nil && w.skip(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot open %s: %w", w.path(name), err)
	}
	if err := w.setCurrent(dir); err != nil {
		return err
	}
	w.stack = append(w.stack, frame{name: name, id: id})
	w.stack[len(w.stack)-1].subdirs, err = w.enter(dir)
	return err
}

func (w *walker) up() error {
	depth := len(w.stack) - 1
	name := w.stack[depth].name
	w.stack = w.stack[:depth]
	dir, id, err := openDir(w.current, "..")
	switch {
	case err == nil && id == w.stack[depth-1].id:
		err = w.setCurrent(dir)
	case err == nil:
		err = errors.Join(dir.Close(), w.reopen())
	case vanished(err):
		err = w.reopen()
	}
	if err != nil || w.leave == nil || len(w.stack) < depth {
		return err
	}
	return w.leave(w.current, name)
}

// reopen descends from the root to the deepest directory of the stack that still exists.
func (w *walker) reopen() error {
	if err := w.setCurrent(w.rootDir); err != nil {
		return err
	}
	for i := 1; i < len(w.stack); i++ {
		dir, id, err := openDir(w.current, w.stack[i].name)
		if err == nil && id != w.stack[i].id {
			err = errors.Join(unix.ENOENT, dir.Close())
		}
		if vanished(err) {
			w.stack = w.stack[:i]
			return nil
		}
		if err == nil {
			err = w.setCurrent(dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// setCurrent replaces the current directory.
func (w *walker) setCurrent(dir *os.File) error {
	old := w.current
	w.current = dir
	if old == w.rootDir {
		return nil
	}
	return old.Close()
}

// openRootDir opens the root of a tree.
func openRootDir(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
}

// openDir opens a subdirectory without following symlinks.
func openDir(in *os.File, name string) (*os.File, inode, error) {
	fd, err := unix.Openat(int(in.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, inode{}, err
	}
	dir := os.NewFile(uintptr(fd), name)
	id, err := inodeOf(dir)
	if err != nil {
		return nil, id, errors.Join(err, dir.Close())
	}
	return dir, id, nil
}

func inodeOf(dir *os.File) (inode, error) {
	var st unix.Stat_t
	err := unix.Fstat(int(dir.Fd()), &st)
	return inode{st.Dev, st.Ino}, err
}

// vanished reports whether an error means that a file was removed or changed type.
func vanished(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

// eachName calls f for each directory entry. It reads in batches, since there may be millions.
func eachName(ctx context.Context, dir *os.File, f func(name string) error) error {
	const batch = 1024
	for {
		names, err := dir.Readdirnames(batch)
		if errors.Is(err, io.EOF) || vanished(err) {
			return nil
		}
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := f(name); err != nil {
				return err
			}
		}
	}
}
