package logs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// log is the log of one container.
type log struct {
	open    func(context.Context, agentapi.LogRequest) (io.ReadCloser, error)
	request agentapi.LogRequest
	prefix  string // prepended to each line
}

// copy writes the log to w.
func (l log) copy(ctx context.Context, w io.Writer) error {
	if l.prefix != "" {
		return l.copyLines(ctx, w)
	}
	body, err := l.open(ctx, l.request)
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, body); err != nil {
		return errors.Join(copyError(err), body.Close())
	}
	return body.Close()
}

// copyLines writes the log with one Write per line. A line that exceeds the buffer is written in parts.
func (l log) copyLines(ctx context.Context, w io.Writer) error {
	body, err := l.open(ctx, l.request)
	if err != nil {
		return err
	}
	lines := bufio.NewReaderSize(body, 1<<20)
	midLine := false // part of the current line has been written
	for {
		text, err := lines.ReadSlice('\n')
		if len(text) > 0 {
			line := append([]byte(nil), text...)
			if !midLine {
				line = append([]byte(l.prefix), text...)
			}
			midLine = errors.Is(err, bufio.ErrBufferFull)
			if err != nil && !midLine {
				line = append(line, '\n') // the last line lacks a newline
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
			return errors.Join(copyError(err), body.Close())
		}
	}
}

// copyError explains an incomplete log. The agent also aborts the response if it cannot read the log file.
func copyError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		return errors.New("lost the connection: the agent has stopped, or cannot read the log")
	}
	return fmt.Errorf("the log is incomplete: %w", err)
}

// lineWriter serializes writes, so that the lines of concurrent logs do not interleave.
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
