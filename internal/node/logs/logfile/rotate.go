package logfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Policy says when a log is rotated and what is kept of it.
type Policy struct {
	// MaxBytes is the size above which the current file is rotated.
	MaxBytes int64
	// MaxFiles is how many files stay, the current one included; 2 at least.
	MaxFiles int
}

// Rotator rotates logs. Each log has one rotator at a time.
type Rotator struct {
	Policy Policy
	// Now is when it is.
	Now time.Time
	// Reopen makes the runtime write to the current file's name again, which it
	// makes if there is none.
	Reopen func(context.Context) error

	// reached is told of each step that is done; an error ends everything right
	// there, as a crash would. For tests.
	reached func(step string) error
}

// Check rotates the log if it is too big, and brings it back if it is missing.
// It reports whether it did either.
func (r *Rotator) Check(ctx context.Context, path string) (acted bool, err error) {
	// Nearly all logs are small, and one call tells so.
	if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() && info.Size() <= r.Policy.MaxBytes {
		return false, nil
	}
	info, err := look(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return true, r.bringBack(ctx, path)
	case err != nil:
		return false, fmt.Errorf("cannot look at the log %s: %w", path, err)
	case !info.Mode().IsRegular():
		return false, fmt.Errorf("cannot rotate the log %s: it is not a regular file", path)
	case info.Size() <= r.Policy.MaxBytes:
		return false, nil
	}
	if err := r.rotate(ctx, path); err != nil {
		return true, err
	}
	return true, r.Tidy(ctx, path)
}

// bringBack makes the runtime open the log anew: an agent that died after the
// rename, or somebody who removed the file, left the runtime writing to a file
// without that name. What it wrote there is a segment like any other.
func (r *Rotator) bringBack(ctx context.Context, path string) error {
	dir := filepath.Dir(path)
	if err := makeDir(dir); err != nil {
		return fmt.Errorf("cannot make the directory of the log %s: %w", path, err)
	}
	if err := r.Reopen(ctx); err != nil {
		_ = os.Remove(dir) // if it is empty, it is not wanted
		return fmt.Errorf("cannot bring back the log %s: %w", path, err)
	}
	return r.done("brought back")
}

// rotate gives the current file another name and makes the runtime begin a new
// one. Until it does, it writes to the renamed file, so nothing is lost in
// between (INV-27).
func (r *Rotator) rotate(ctx context.Context, path string) error {
	all, err := segments(path)
	if err != nil {
		return err
	}
	rotated := withoutCurrent(all)
	to := path + "." + nextStamp(rotated, r.Now)
	if err := renameNew(path, to); err != nil {
		return fmt.Errorf("cannot rotate the log %s: %w", path, err)
	}
	if err := r.done("renamed"); err != nil {
		return err
	}
	if err := r.Reopen(ctx); err != nil {
		return r.undo(path, to, fmt.Errorf("cannot rotate the log %s: %w", path, err))
	}
	return r.done("reopened")
}

// undo gives the file its name back. When there is a new file already, the
// runtime did what it said it did not, or is still about to: the rotation stands,
// and the new file is not overwritten.
func (r *Rotator) undo(path, to string, why error) error {
	if err := r.done("refused"); err != nil {
		return err
	}
	if err := renameNew(to, path); err != nil && !errors.Is(err, fs.ErrExist) {
		return errors.Join(why, fmt.Errorf("cannot give the log %s its name back: %w", path, err))
	}
	return why
}

// Tidy brings what was rotated in order, whatever an earlier attempt left
// unfinished: no more segments than wanted, and all but the newest compressed.
// The newest may still be written to, by a runtime that has not reopened
// the log yet, or that empties its buffers.
func (r *Rotator) Tidy(ctx context.Context, path string) error {
	if err := removeUnfinished(path); err != nil {
		return err
	}
	all, err := segments(path)
	if err != nil {
		return err
	}
	rotated := withoutCurrent(all)
	// First what makes room: the disk may be full.
	for len(rotated) > max(r.Policy.MaxFiles-1, 1) {
		oldest := rotated[0]
		rotated = rotated[1:]
		if err := remove(oldest.path); err != nil {
			return fmt.Errorf("cannot remove an old log: %w", err)
		}
	}
	if err := r.done("expired"); err != nil {
		return err
	}
	for i, s := range rotated {
		if s.gzip || i == len(rotated)-1 {
			continue
		}
		f, err := open(s.path)
		if err != nil {
			continue // the next time will do
		}
		writing, _ := readlimit.BeingWritten(f)
		if err := f.Close(); err != nil || writing {
			continue
		}
		if err := r.compress(ctx, s.path); err != nil {
			return err
		}
	}
	return nil
}

// removeUnfinished removes what a crash left: half a compression, and a segment
// whose compressed form is complete.
func removeUnfinished(path string) error {
	dir, base := filepath.Split(path)
	names, err := list(dir)
	if err != nil {
		return fmt.Errorf("cannot list the log %s: %w", path, err)
	}
	var failed []error
	for _, name := range names {
		file := dir + name
		_, compressed, rotated := parseRotated(base, name)
		switch {
		case unfinished(base, name):
			failed = append(failed, remove(file))
		case rotated && !compressed:
			// The compressed form is whole: it got its name last.
			if _, err := look(file + gzipSuffix); err == nil {
				failed = append(failed, remove(file))
			}
		}
	}
	if err := errors.Join(failed...); err != nil {
		return fmt.Errorf("cannot tidy up after the rotation of %s: %w", path, err)
	}
	return nil
}

func (r *Rotator) done(step string) error {
	if r.reached == nil {
		return nil
	}
	return r.reached(step)
}

// withoutCurrent leaves the current file out, which is the last one if it is there.
func withoutCurrent(all []segment) []segment {
	if len(all) > 0 && all[len(all)-1].current() {
		return all[:len(all)-1]
	}
	return all
}

// renameNew renames a file unless the new name is taken. File systems that cannot
// do both at once are those of the network; there the one agent that renames logs
// looks first.
func renameNew(from, to string) error {
	err := rename(from, to, unix.RENAME_NOREPLACE)
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOSYS) {
		return err
	}
	if _, err := look(to); !errors.Is(err, fs.ErrNotExist) {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: errors.Join(fs.ErrExist, err)}
	}
	return rename(from, to, 0)
}
