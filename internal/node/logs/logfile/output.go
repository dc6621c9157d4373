package logfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"time"
)

// outputTimeLayout is the fixed-width output timestamp format.
const outputTimeLayout = "2006-01-02T15:04:05.000000000Z07:00"

// Options filter and format log output.
type Options struct {
	// Since omits older lines.
	Since time.Time
	// Stream is Stdout or Stderr; empty is both.
	Stream string
	// Timestamps puts the time in front of each line.
	Timestamps bool
	// LimitBytes limits the output. Negative means unlimited.
	LimitBytes int64
}

// errLimit means that LimitBytes or the requested number of lines was reached.
var errLimit = errors.New("the limit is reached")

// Output filters and writes log lines. It is not safe for concurrent use.
type Output struct {
	o         Options
	w         *bufio.Writer
	flush     func() error
	remaining int64 // bytes, if there is a limit
	// linesLeft is how many more lines of the stream are read. Negative means unlimited.
	linesLeft int64
	// midLine means that the last write did not end a line.
	midLine bool
	newest  time.Time // of the lines seen, for lines without a time
	// needsNewline means that the previous container attempt left its last line unterminated.
	needsNewline bool
}

// NewOutput returns an Output that writes to w. The optional flush is called by Flush.
func NewOutput(w io.Writer, flush func() error, o Options) *Output {
	return &Output{o: o, w: bufio.NewWriterSize(w, chunkBytes), flush: flush, remaining: o.LimitBytes, linesLeft: -1}
}

// Full reports whether the limit is reached.
func (o *Output) Full() bool { return o.o.LimitBytes >= 0 && o.remaining <= 0 }

// beginAttempt marks the start of another container attempt's log.
func (o *Output) beginAttempt() { o.needsNewline, o.midLine = o.needsNewline || o.midLine, false }

// line filters and writes a line. Partial lines are joined, as by `kubectl logs`.
func (o *Output) line(l line) error {
	if o.o.Stream != "" && string(l.stream) != o.o.Stream {
		return nil
	}
	if o.linesLeft == 0 {
		return errLimit
	}
	if o.linesLeft > 0 && !l.partial {
		o.linesLeft--
	}
	return o.writeLine(l)
}

func (o *Output) writeLine(l line) error {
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
	if o.needsNewline {
		o.needsNewline = false
		if err := o.write([]byte{'\n'}); err != nil {
			return err
		}
	}
	if o.o.Timestamps && !o.midLine && !at.IsZero() {
		if err := o.write([]byte(at.Format(outputTimeLayout) + " ")); err != nil {
			return err
		}
	}
	o.midLine = l.partial
	if err := o.write(l.content); err != nil || l.partial {
		return err
	}
	return o.write([]byte{'\n'})
}

func (o *Output) write(p []byte) error {
	if o.o.LimitBytes >= 0 {
		if int64(len(p)) > o.remaining {
			p = p[:max(o.remaining, 0)]
		}
		o.remaining -= int64(len(p))
	}
	if _, err := o.w.Write(p); err != nil {
		return fmt.Errorf("cannot send the log: %w", err)
	}
	if o.Full() {
		return errLimit
	}
	return nil
}

// EndLine ends the last line if the container has left it unterminated, so that other text can follow.
func (o *Output) EndLine() error {
	if o.midLine {
		if err := o.w.WriteByte('\n'); err != nil {
			return fmt.Errorf("cannot send the log: %w", err)
		}
	}
	o.midLine = false
	return o.Flush()
}

// Flush sends the buffered output.
func (o *Output) Flush() error {
	err := o.w.Flush()
	if err == nil && o.flush != nil {
		err = o.flush()
	}
	if err != nil {
		return fmt.Errorf("cannot send the log: %w", err)
	}
	return nil
}
