package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
)

// wantedLog is one log that is shown.
type wantedLog struct {
	client *client
	path   string
	prefix string // in front of each line
}

// copyLogs shows logs one after another or, when they are followed, side by side:
// then whole lines take turns.
func copyLogs(ctx context.Context, w io.Writer, logs []wantedLog, together bool) error {
	if len(logs) == 1 {
		return logs[0].copy(ctx, w)
	}
	if !together {
		for _, l := range logs {
			if err := l.copyLines(ctx, w); err != nil { // the last line of one may have no end
				return err
			}
		}
		return nil
	}
	shared := &lineWriter{w: w}
	failed := make([]error, len(logs))
	var all sync.WaitGroup
	for i, l := range logs {
		all.Go(func() { failed[i] = l.copyLines(ctx, shared) })
	}
	all.Wait()
	return errors.Join(failed...)
}

// copy shows one log.
func (l wantedLog) copy(ctx context.Context, w io.Writer) error {
	if l.prefix != "" {
		return l.copyLines(ctx, w)
	}
	body, err := l.open(ctx)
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
func (l wantedLog) copyLines(ctx context.Context, w io.Writer) error {
	body, err := l.open(ctx)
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

// open asks for the log. What the agent says against it is the error.
func (l wantedLog) open(ctx context.Context) (io.ReadCloser, error) {
	body, err := l.client.open(ctx, l.path)
	if refusal, ok := errors.AsType[*refusedError](err); ok {
		return nil, errors.New(refusal.message)
	}
	return body, err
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
