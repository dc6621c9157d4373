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

// Policy holds the rotation limits.
type Policy struct {
	// MaxBytes is the size above which the current file is rotated.
	MaxBytes int64
	// MaxFiles includes the current file, and is at least 2.
	MaxFiles int
}

// Rotator rotates logs. Each log has one rotator at a time.
type Rotator struct {
	Policy Policy
	Now    time.Time
	// Reopen asks the runtime to reopen the log path, creating the file if needed.
	Reopen func(context.Context) error

	// afterStep is a test hook. An error aborts the rotation like a crash.
	afterStep func(step string) error
}

// Check rotates an oversized log or recreates a missing one, and reports whether it did either.
func (r *Rotator) Check(ctx context.Context, path string) (acted bool, err error) {
	// Fast path: most logs are small.
	if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() && info.Size() <= r.Policy.MaxBytes {
		return false, nil
	}
	info, err := lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return true, r.recreate(ctx, path)
	case err != nil:
		return false, fmt.Errorf("cannot stat the log %s: %w", path, err)
	case !info.Mode().IsRegular():
		return false, fmt.Errorf("cannot rotate the log %s: it is not a regular file", path)
	case info.Size() <= r.Policy.MaxBytes:
		return false, nil
	}
	if err := r.rotate(ctx, path); err != nil {
		return true, err
	}
	return true, r.CleanUp(ctx, path)
}

// recreate reopens a log that was deleted, or renamed just before an agent crash. A renamed file is an ordinary
// segment.
func (r *Rotator) recreate(ctx context.Context, path string) error {
	dir := filepath.Dir(path)
	if err := makeDir(dir); err != nil {
		return fmt.Errorf("cannot create the directory of the log %s: %w", path, err)
	}
	if err := r.Reopen(ctx); err != nil {
		_ = os.Remove(dir) // succeeds only if empty
		return fmt.Errorf("cannot recreate the log %s: %w", path, err)
	}
	return r.stepDone("recreated")
}

// rotate renames the current file and has the runtime reopen the log. Until then it writes to the renamed file, so
// nothing is lost (INV-27).
func (r *Rotator) rotate(ctx context.Context, path string) error {
	all, err := segments(path)
	if err != nil {
		return err
	}
	rotated := withoutCurrent(all)
	to := path + "." + nextTimestamp(rotated, r.Now)
	if err := renameNoReplace(path, to); err != nil {
		return fmt.Errorf("cannot rotate the log %s: %w", path, err)
	}
	if err := r.stepDone("renamed"); err != nil {
		return err
	}
	if err := r.Reopen(ctx); err != nil {
		return r.undo(path, to, fmt.Errorf("cannot rotate the log %s: %w", path, err))
	}
	return r.stepDone("reopened")
}

// undo reverts the rename, unless the runtime created a new file despite reporting an error.
func (r *Rotator) undo(path, to string, cause error) error {
	if err := r.stepDone("reopen failed"); err != nil {
		return err
	}
	if err := renameNoReplace(to, path); err != nil && !errors.Is(err, fs.ErrExist) {
		return errors.Join(cause, fmt.Errorf("cannot undo the rename of the log %s: %w", path, err))
	}
	return cause
}

// CleanUp cleans up interrupted rotations, removes excess segments and compresses all but the newest, to which the runtime
// may still be writing.
func (r *Rotator) CleanUp(ctx context.Context, path string) error {
	if err := removeUnfinished(path); err != nil {
		return err
	}
	all, err := segments(path)
	if err != nil {
		return err
	}
	rotated := withoutCurrent(all)
	// Delete first, because the disk may be full.
	for len(rotated) > max(r.Policy.MaxFiles-1, 1) {
		oldest := rotated[0]
		rotated = rotated[1:]
		if err := remove(oldest.path); err != nil {
			return fmt.Errorf("cannot remove an old log: %w", err)
		}
	}
	if err := r.stepDone("expired"); err != nil {
		return err
	}
	for i, s := range rotated {
		if s.gzip || i == len(rotated)-1 {
			continue
		}
		f, err := open(s.path)
		if err != nil {
			continue // retried at the next rotation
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

// removeUnfinished cleans up after a crash: it removes partial archives, and originals whose archive is complete.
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
		case isTempFile(base, name):
			failed = append(failed, remove(file))
		case rotated && !compressed:
			// The archive is complete, because it is renamed last.
			if _, err := lstat(file + gzipSuffix); err == nil {
				failed = append(failed, remove(file))
			}
		}
	}
	if err := errors.Join(failed...); err != nil {
		return fmt.Errorf("cannot tidy up after the rotation of %s: %w", path, err)
	}
	return nil
}

func (r *Rotator) stepDone(step string) error {
	if r.afterStep == nil {
		return nil
	}
	return r.afterStep(step)
}

// withoutCurrent returns only the rotated segments.
func withoutCurrent(all []segment) []segment {
	if len(all) > 0 && all[len(all)-1].current() {
		return all[:len(all)-1]
	}
	return all
}

// renameNoReplace renames without overwriting. On network file systems without RENAME_NOREPLACE it checks first, which is
// safe because only this agent renames logs.
func renameNoReplace(from, to string) error {
	err := rename(from, to, unix.RENAME_NOREPLACE)
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOSYS) {
		return err
	}
	if _, err := lstat(to); !errors.Is(err, fs.ErrNotExist) {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: errors.Join(fs.ErrExist, err)}
	}
	return rename(from, to, 0)
}
