package logs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
)

// log is the log of one container.
type log struct {
	open   func(ctx context.Context, path string) (io.ReadCloser, error)
	path   string
	prefix string // in front of each line
}

// copy shows one log.
func (l log) copy(ctx context.Context, w io.Writer) error {
	if l.prefix != "" {
		return l.copyLines(ctx, w)
	}
	body, err := l.open(ctx, l.path)
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, body); err != nil {
		return errors.Join(fmt.Errorf("the log ended before its end: %w", err), body.Close())
	}
	return body.Close()
}

// copyLines shows one log line by line. What is longer than a buffer is shown as
// it comes.
func (l log) copyLines(ctx context.Context, w io.Writer) error {
	body, err := l.open(ctx, l.path)
	if err != nil {
		return err
	}
	lines := bufio.NewReaderSize(body, 1<<20)
	inside := false // a line whose beginning is shown
	for {
		text, err := lines.ReadSlice('\n')
		if len(text) > 0 {
			line := append([]byte(nil), text...)
			if !inside {
				line = append([]byte(l.prefix), text...)
			}
			inside = errors.Is(err, bufio.ErrBufferFull)
			if err != nil && !inside {
				line = append(line, '\n') // the last line, which has no end
			}
			if _, err := w.Write(line); err != nil {
				return errors.Join(err, body.Close())
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return body.Close()
		case errors.Is(err, bufio.ErrBufferFull):
		case err != nil:
			return errors.Join(fmt.Errorf("the log ended before its end: %w", err), body.Close())
		}
	}
}

// lineWriter lets several goroutines write, each its own lines.
type lineWriter struct {
	mu sync.Mutex // held while a line is written
	w  io.Writer
}

// Write implements io.Writer.
func (l *lineWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
