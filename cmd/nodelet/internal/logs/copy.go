package logs

import (
	"bufio"
	"bytes"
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

const (
	// lineBytesMax is the longest line that is written in one piece.
	lineBytesMax = 1 << 20
	// batchBytes is the size at which a batch of lines is written although more lines have arrived.
	batchBytes = 64 << 10
)

// copyLines writes the log in batches of whole lines, and never holds a line back while it waits for input. A line longer than
// lineBytesMax is written in parts.
func (l log) copyLines(ctx context.Context, w io.Writer) error {
	body, err := l.open(ctx, l.request)
	if err != nil {
		return err
	}
	lines := bufio.NewReaderSize(body, lineBytesMax)
	midLine := false // part of the current line has been written
	var batch []byte
	for {
		text, err := lines.ReadSlice('\n')
		if len(text) > 0 {
			if !midLine {
				batch = append(batch, l.prefix...)
			}
			batch = append(batch, text...)
			midLine = errors.Is(err, bufio.ErrBufferFull)
			if err != nil && !midLine {
				batch = append(batch, '\n') // the last line lacks a newline
			}
		}
		if len(batch) >= batchBytes || len(batch) > 0 && !hasLine(lines) {
			if _, err := w.Write(batch); err != nil {
				return errors.Join(err, body.Close())
			}
			batch = batch[:0]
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

// hasLine reports whether r can return a whole line without waiting.
func hasLine(r *bufio.Reader) bool {
	buffered, _ := r.Peek(r.Buffered()) // it cannot fail for buffered bytes
	return bytes.IndexByte(buffered, '\n') >= 0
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
	mu sync.Mutex // held during a write
	w  io.Writer
}

// Write implements io.Writer.
func (l *lineWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
