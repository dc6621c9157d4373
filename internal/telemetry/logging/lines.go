package logging

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/klog/v2/textlogger"

	"nodelet.dev/nodelet/internal/host/printable"
)

// writer outputs a record. text is its message and attributes, without the time and the level.
type writer interface {
	write(r slog.Record, attrs []slog.Attr, text string) error
}

// lineHandler turns records into the text "message key=value", as klog writes it.
type lineHandler struct {
	writer writer
	attrs  []slog.Attr // of the handler
	group  string      // key prefix, including the dot
}

func (*lineHandler) Enabled(_ context.Context, level slog.Level) bool { return enabled(level) }

func (h *lineHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	next.attrs = append(slices.Clip(h.attrs), h.qualify(attrs)...)
	return &next
}

func (h *lineHandler) WithGroup(name string) slog.Handler {
	next := *h
	if name != "" {
		next.group += name + "."
	}
	return &next
}

// qualify prefixes the keys with the group.
func (h *lineHandler) qualify(attrs []slog.Attr) []slog.Attr {
	if h.group == "" {
		return attrs
	}
	out := slices.Clone(attrs)
	for i := range out {
		out[i].Key = h.group + out[i].Key
	}
	return out
}

func (h *lineHandler) Handle(ctx context.Context, r slog.Record) error {
	attrs := append(slices.Clip(h.attrs), h.qualify(slices.Collect(r.Attrs))...)
	text, err := formatAttrs(ctx, attrs)
	if err != nil {
		return err
	}
	return h.writer.write(r, attrs, printable.Text(r.Message+text))
}

// stringify replaces a LogValuer with its String, because users search for pod="shop/web".
func stringify(attrs []slog.Attr) []slog.Attr {
	out := slices.Clone(attrs)
	for i, a := range out {
		if s, ok := a.Value.Any().(fmt.Stringer); ok && a.Value.Kind() == slog.KindLogValuer {
			out[i].Value = slog.StringValue(s.String())
		}
	}
	return out
}

// formatAttrs formats the attributes as klog does: ` key="value"`.
func formatAttrs(ctx context.Context, attrs []slog.Attr) (string, error) {
	var out bytes.Buffer
	text := sink(textlogger.NewLogger(textlogger.NewConfig(textlogger.Output(&out), textlogger.WithHeader(false))))
	record := slog.NewRecord(time.Time{}, slog.LevelInfo, "", 0)
	record.AddAttrs(stringify(attrs)...)
	if err := text.Handle(ctx, record); err != nil {
		return "", err
	}
	return strings.TrimSuffix(strings.TrimPrefix(out.String(), `""`), "\n"), nil
}

// terminal writes short lines: the time of day, the level of warnings and errors, and the text.
type terminal struct {
	out   io.Writer
	color bool

	mu sync.Mutex // serializes writes
}

func (t *terminal) write(r slog.Record, _ []slog.Attr, text string) error {
	name, color := "", ""
	switch {
	case r.Level >= slog.LevelError:
		name, color = "error: ", "\x1b[31m"
	case r.Level >= slog.LevelWarn:
		name, color = "warning: ", "\x1b[33m"
	case r.Level < slog.LevelInfo:
		color = "\x1b[2m"
	}
	line := r.Time.Format(time.TimeOnly) + " " + name + text
	if t.color && color != "" {
		line = color + line + "\x1b[0m"
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	_, err := io.WriteString(t.out, line+"\n")
	return err
}
