package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"nodelet.dev/nodelet/internal/host"
)

// NewerFormatError means that a newer nodelet wrote the file. The file is unchanged.
type NewerFormatError struct {
	Path      string
	Format    int
	Supported int
}

// Error names the file and both formats.
func (e *NewerFormatError) Error() string {
	return fmt.Sprintf("cannot use %s: state format %d is newer than supported %d; pods were not touched", e.Path, e.Format, e.Supported)
}

// LockedError means that another process has locked the state file.
type LockedError struct {
	Path string
	PID  int // 0 if unknown
}

// Error names the process, if known.
func (e *LockedError) Error() string {
	if e.PID == 0 {
		return fmt.Sprintf("cannot use %s: another process holds it", e.Path)
	}
	return fmt.Sprintf("cannot use %s: another instance (pid %d) holds %s", e.Path, e.PID, lockFile(e.Path))
}

// CorruptError means that the file is damaged or is not a state file.
type CorruptError struct {
	Path string
	Err  error
}

// Error names the file and the damage.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("cannot use %s: it is damaged: %v", e.Path, e.Err)
}

// Unwrap returns the cause.
func (e *CorruptError) Unwrap() error { return e.Err }

// FullError means that the disk or the quota is full. The write had no effect, and earlier data is intact.
type FullError struct {
	Path      string
	FreeSpace string // describes the free space, if known
	Err       error
}

func newFullError(path string, err error) *FullError {
	e := &FullError{Path: path, Err: err}
	if fs, statErr := host.FileSystemOf(filepath.Dir(path)); statErr == nil {
		e.FreeSpace = fs.String()
	}
	return e
}

// Error names the file and the free space of its file system.
func (e *FullError) Error() string {
	text := fmt.Sprintf("cannot write %s: the disk is full", e.Path)
	if e.FreeSpace != "" {
		text += ": " + e.FreeSpace
	}
	return fmt.Sprintf("%s: %v; free some space", text, e.Err)
}

// Unwrap returns the cause.
func (e *FullError) Unwrap() error { return e.Err }

// ErrClosed is returned by writes after Close.
var ErrClosed = errors.New("cannot write the state: the store is closed")

// wrapWriteError wraps a write error, as a FullError where that applies.
func wrapWriteError(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT):
		return newFullError(path, err)
	}
	return fmt.Errorf("cannot write %s: %w", path, err)
}
