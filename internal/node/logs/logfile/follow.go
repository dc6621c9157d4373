package logfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

// pollTime is the fallback polling interval. Not all file systems support inotify, and a container exit changes no
// file.
const pollTime = 500 * time.Millisecond

// Read writes the last tail lines of the log at path, or all if tail is negative. It returns fs.ErrNotExist if there is
// neither a current nor a rotated file.
func Read(out *Output, path string, tail int64) error {
	out.beginAttempt()
	out.linesLeft = tail // the container may write more lines while these are read
	r := &reader{path: path}
	defer r.close()
	if err := r.open(tail, out); err != nil {
		return err
	}
	return ignoreLimit(errors.Join(r.finish(out, time.Now()), out.Flush()))
}

// Follow is like Read, but waits for the log to appear and streams it until exited, which is polled, returns true. It
// reads on each signal from changes, and every pollTime.
func Follow(ctx context.Context, out *Output, path string, tail int64, changes <-chan struct{}, exited func() bool) error {
	out.beginAttempt()
	r := &reader{path: path}
	defer r.close()
	if err := r.open(tail, out); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for {
		// Check before reading, so that the final read sees all output.
		finalRead := exited()
		var err error
		if finalRead {
			err = r.finish(out, time.Now())
		} else {
			err = r.copy(out, true, time.Now())
		}
		if err != nil || finalRead {
			return ignoreLimit(errors.Join(err, out.Flush()))
		}
		if err := out.Flush(); err != nil {
			return err
		}
		wait := pollTime
		if !r.eofAt.IsZero() {
			wait = writerPollInterval
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changes:
		case <-time.After(wait):
		}
	}
}

// open seeks to the start of the requested range.
func (r *reader) open(tail int64, out *Output) error {
	all, err := segments(r.path)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return fmt.Errorf("cannot read the log %s: %w", r.path, fs.ErrNotExist)
	}
	return r.seek(tail, out.o)
}

// finish writes the remaining lines.
func (r *reader) finish(out *Output, now time.Time) error {
	if err := r.copy(out, false, now); err != nil {
		return err
	}
	return r.flush(out)
}

// ignoreLimit treats reaching a limit of the output as success.
func ignoreLimit(err error) error {
	if errors.Is(err, errLimit) {
		return nil
	}
	return err
}
