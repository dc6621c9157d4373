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

// walker goes through the directories of a tree, one after the other. Containers decide
// how deep it is, so it costs the same at any depth: it goes down by name from the
// directory that is open and back by "..", and never by a path, of which the kernel
// resolves each part and takes 4096 bytes. No more than three directories are open.
// Somebody may move directories meanwhile: where "..", then, is not the way back, it
// goes down again from the top.
type walker struct {
	// enter looks at a directory, and returns the ones in it to go on with.
	enter func(dir *os.File) (below []string, err error)
	// leave is told of a directory that all is done below; nil for nobody.
	leave func(parent *os.File, name string) error
	// skip, if set, reports whether to continue without a directory that cannot be opened.
	skip func(error) bool

	top, at *os.File
	way     []place // from the top to where it is
}

type place struct {
	name  string
	id    inode
	below []string // the directories in it that are still to come
}

// inode tells files apart.
type inode struct{ device, number uint64 }

// walk goes through an open directory and all below it.
func (w *walker) walk(ctx context.Context, top *os.File) error {
	if err := w.begin(top); err != nil {
		return err
	}
	below, err := w.enter(top)
	if err != nil {
		return err
	}
	return w.descend(ctx, below)
}

func (w *walker) begin(top *os.File) error {
	id, err := inodeOf(top)
	w.top, w.at, w.way = top, top, []place{{name: top.Name(), id: id}}
	return err
}

// descend goes through some directories in the one that it began with.
func (w *walker) descend(ctx context.Context, below []string) (err error) {
	w.way[0].below = below
	for err == nil {
		here := &w.way[len(w.way)-1]
		left := len(here.below)
		switch {
		case ctx.Err() != nil:
			err = ctx.Err()
		case left > 0:
			name := here.below[left-1]
			here.below = here.below[:left-1]
			err = w.down(name)
		case len(w.way) > 1:
			err = w.up()
		default:
			return w.to(w.top)
		}
	}
	return errors.Join(err, w.to(w.top))
}

// path returns the path of a file in the directory that it is in.
func (w *walker) path(name string) string {
	var parts []string
	for _, p := range w.way {
		parts = append(parts, p.name)
	}
	return filepath.Join(append(parts, name)...)
}

func (w *walker) down(name string) error {
	dir, id, err := openDir(w.at, name)
	if vanished(err) || err != nil && w.skip != nil && w.skip(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot open %s: %w", w.path(name), err)
	}
	if err := w.to(dir); err != nil {
		return err
	}
	w.way = append(w.way, place{name: name, id: id})
	w.way[len(w.way)-1].below, err = w.enter(dir)
	return err
}

func (w *walker) up() error {
	above := len(w.way) - 1
	name := w.way[above].name
	w.way = w.way[:above]
	dir, id, err := openDir(w.at, "..")
	switch {
	case err == nil && id == w.way[above-1].id:
		err = w.to(dir)
	case err == nil:
		err = errors.Join(dir.Close(), w.again())
	case vanished(err):
		err = w.again()
	}
	if err != nil || w.leave == nil || len(w.way) < above {
		return err
	}
	return w.leave(w.at, name)
}

// again goes down from the top to where it should be, as far as that is there.
func (w *walker) again() error {
	if err := w.to(w.top); err != nil {
		return err
	}
	for i := 1; i < len(w.way); i++ {
		dir, id, err := openDir(w.at, w.way[i].name)
		if err == nil && id != w.way[i].id {
			err = errors.Join(unix.ENOENT, dir.Close())
		}
		if vanished(err) {
			w.way = w.way[:i]
			return nil
		}
		if err == nil {
			err = w.to(dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// to makes another directory the one that is open beside the top.
func (w *walker) to(dir *os.File) error {
	old := w.at
	w.at = dir
	if old == w.top {
		return nil
	}
	return old.Close()
}

// openTop opens the directory that a tree begins with.
func openTop(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
}

// openDir opens a directory in an open one. It follows no link.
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

// vanished reports whether an error is about something that is gone, or something else
// than it was.
func vanished(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

// eachName calls f with the names in a directory. They come in parts: there may be
// millions.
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
