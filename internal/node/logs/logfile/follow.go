package logfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

// pollTime is how often a log is looked at when nothing told of a change: file
// systems need not tell, and the end of an instance does not show in its files.
const pollTime = 500 * time.Millisecond

// Read passes on the last lines of the log whose current file is path, as it is
// now. A negative tail means all. A log of which nothing is left is an error that
// is fs.ErrNotExist.
func Read(out *Output, path string, tail int64) error {
	out.instance()
	r := &reader{path: path}
	defer r.close()
	if err := r.open(tail, out); err != nil {
		return err
	}
	return finished(errors.Join(r.finish(out, time.Now()), out.Flush()))
}

// Follow is Read that goes on as the log grows, until ended reports that the
// instance has written all that it will write. It is asked often. A log that is
// not there yet is waited for. changes tells when to look again, beside every
// half second.
func Follow(ctx context.Context, out *Output, path string, tail int64, changes <-chan struct{}, ended func() bool) error {
	out.instance()
	r := &reader{path: path}
	defer r.close()
	if err := r.open(tail, out); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for {
		// In this order: what was written before the end is there then.
		over := ended()
		var err error
		if over {
			err = r.finish(out, time.Now())
		} else {
			err = r.copy(out, true, time.Now())
		}
		if err != nil || over {
			return finished(errors.Join(err, out.Flush()))
		}
		if err := out.Flush(); err != nil {
			return err
		}
		wait := pollTime
		if !r.settled.IsZero() {
			wait = settlePoll
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changes:
		case <-time.After(wait):
		}
	}
}

// open puts the reader where the wanted part begins.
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

// finish passes on what is left.
func (r *reader) finish(out *Output, now time.Time) error {
	if err := r.copy(out, false, now); err != nil {
		return err
	}
	return r.end(out)
}

// finished turns the end that was asked for into none.
func finished(err error) error {
	if errors.Is(err, errLimit) {
		return nil
	}
	return err
}
