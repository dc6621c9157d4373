package logging

import (
	"bytes"
	"context"
	"log/slog"
	"time"

	"github.com/go-logr/logr"
)

// sink returns the sink of klog's text logger.
func sink(l logr.Logger) logr.SlogSink {
	s, ok := l.GetSink().(logr.SlogSink)
	if !ok {
		panic("klog's text logger no longer takes slog records")
	}
	return s
}

// logLine logs a line of klog's text, such as "W1130 14:03:03.123456  1 x.go:7] text".
func logLine(ctx context.Context, logger *slog.Logger, line []byte) {
	level := slog.LevelInfo
	if len(line) > 0 {
		switch line[0] {
		case 'W':
			level = slog.LevelWarn
		case 'E', 'F':
			level = slog.LevelError
		}
	}
	if _, text, ok := bytes.Cut(line, []byte("] ")); ok {
		line = text
	}
	// No caller is recorded, because it would be klog itself.
	record := slog.NewRecord(time.Now(), level, string(bytes.TrimRight(line, "\n")), 0)
	// There is nowhere to report a logging error.
	_ = logger.Handler().Handle(ctx, record)
}
