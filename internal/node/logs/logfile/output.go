package logfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"time"
)

// stampOut is how times are shown: all of one width.
const stampOut = "2006-01-02T15:04:05.000000000Z07:00"

// Options say what is shown of a log.
type Options struct {
	// Since leaves out what is older.
	Since time.Time
	// Stream is Stdout or Stderr; empty is both.
	Stream string
	// Timestamps puts the time in front of each line.
	Timestamps bool
	// LimitBytes is how much is written at most; negative means all.
	LimitBytes int64
}

// errLimit says that as much was written as was asked for.
var errLimit = errors.New("the limit is reached")

// Output is where lines go. It belongs to one goroutine.
type Output struct {
	o     Options
	w     *bufio.Writer
	flush func() error
	left  int64 // bytes, if there is a limit
	// inside says that the last thing written did not end a line.
	inside bool
	newest time.Time // of the lines seen, for lines without a time
	// broken says that this was the last line of an instance, which none will end.
	broken bool
}

// NewOutput returns an output to w. flush, if given, is called when all that
// there is was written to w.
func NewOutput(w io.Writer, flush func() error, o Options) *Output {
	return &Output{o: o, w: bufio.NewWriterSize(w, chunkBytes), flush: flush, left: o.LimitBytes}
}

// Full reports whether the limit is reached.
func (o *Output) Full() bool { return o.o.LimitBytes >= 0 && o.left <= 0 }

// instance says that what follows is the log of another instance.
func (o *Output) instance() { o.broken, o.inside = o.broken || o.inside, false }

// line writes what is wanted of a line. Pieces of a line are joined as they come,
// as `kubectl logs` does.
func (o *Output) line(l line) error {
	if o.o.Stream != "" && string(l.stream) != o.o.Stream {
		return nil
	}
	var at time.Time
	if o.o.Timestamps || !o.o.Since.IsZero() {
		var ok bool
		if at, ok = l.time(); ok {
			o.newest = at
		} else {
			at = o.newest
		}
		if at.Before(o.o.Since) {
			return nil
		}
	}
	if o.broken {
		o.broken = false
		if err := o.write([]byte{'\n'}); err != nil {
			return err
		}
	}
	if o.o.Timestamps && !o.inside && !at.IsZero() {
		if err := o.write([]byte(at.Format(stampOut) + " ")); err != nil {
			return err
		}
	}
	o.inside = l.partial
	if err := o.write(l.content); err != nil || l.partial {
		return err
	}
	return o.write([]byte{'\n'})
}

func (o *Output) write(p []byte) error {
	if o.o.LimitBytes >= 0 {
		if int64(len(p)) > o.left {
			p = p[:max(o.left, 0)]
		}
		o.left -= int64(len(p))
	}
	if _, err := o.w.Write(p); err != nil {
		return fmt.Errorf("cannot pass on the log: %w", err)
	}
	if o.Full() {
		return errLimit
	}
	return nil
}

// Flush passes on what was written so far.
func (o *Output) Flush() error {
	err := o.w.Flush()
	if err == nil && o.flush != nil {
		err = o.flush()
	}
	if err != nil {
		return fmt.Errorf("cannot pass on the log: %w", err)
	}
	return nil
}
