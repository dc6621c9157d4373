package logging

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/go-logr/logr"
	"golang.org/x/term"
	"k8s.io/klog/v2"
	"k8s.io/klog/v2/textlogger"
)

// Formats of the log.
const (
	Text = "text"
	JSON = "json"
)

// MaxVerbosity is the highest verbosity level.
const MaxVerbosity = 10

// Options configures Setup.
type Options struct {
	// Format is Text or JSON.
	Format string
	// Verbosity is klog's V level, from 0 to MaxVerbosity.
	Verbosity   int
	Destination Destination
}

// Destination describes the log's output stream.
type Destination struct {
	Out io.Writer
	// Terminal means that Out is a terminal, and Color that it supports colors.
	Terminal, Color bool
	// Journal is set if Out is connected to journald.
	Journal SendFunc
}

// Setup installs the handler for klog and slog. Call it once, before anything is logged. stop writes the pending
// summaries and disables rate limiting. Canceling ctx does not stop logging.
func Setup(ctx context.Context, o Options) (stop func(), err error) {
	if err := SetVerbosity(o.Verbosity); err != nil {
		return nil, err
	}
	handler, err := newHandler(o)
	if err != nil {
		return nil, err
	}
	limited := newLimiter(ctx, handler)
	logger := slog.New(limited)
	// The level of an unstructured klog call is available only in the formatted line.
	klog.SetLoggerWithOptions(logr.FromSlogHandler(limited), klog.ContextualLogger(true),
		klog.WriteKlogBuffer(func(line []byte) { logLine(ctx, logger, line) }))
	slog.SetDefault(logger)
	return func() { limited.stop(ctx) }, nil
}

// SetVerbosity changes the verbosity. It can be called at any time.
func SetVerbosity(v int) error {
	if v < 0 || v > MaxVerbosity {
		return fmt.Errorf("cannot set the log verbosity to %d: must be from 0 to %d", v, MaxVerbosity)
	}
	return new(klog.Level).Set(strconv.Itoa(v))
}

func newHandler(o Options) (slog.Handler, error) {
	d := o.Destination
	switch {
	case o.Format == JSON:
		return newJSON(d.Out), nil
	case o.Format != Text:
		return nil, fmt.Errorf("cannot log in the format %q: must be %s or %s", o.Format, Text, JSON)
	case d.Journal != nil:
		return &lineHandler{writer: &journalWriter{send: d.Journal, stream: d.Out}}, nil
	case d.Terminal:
		return &lineHandler{writer: &terminal{out: d.Out, color: d.Color}}, nil
	}
	return klogText{sink(textlogger.NewLogger(textlogger.NewConfig(textlogger.Output(d.Out))))}, nil
}

// levelOf returns klog's V of a record.
func levelOf(r slog.Record) int { return max(0, -int(r.Level)) }

// enabled applies klog's verbosity to callers that use slog directly.
func enabled(level slog.Level) bool {
	return level >= 0 || klog.V(klog.Level(-level)).Enabled()
}

// klogText writes klog's own text.
type klogText struct{ sink logr.SlogSink }

func (klogText) Enabled(_ context.Context, level slog.Level) bool { return enabled(level) }

func (h klogText) Handle(ctx context.Context, r slog.Record) error {
	named := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	named.AddAttrs(stringify(slices.Collect(r.Attrs))...)
	return h.sink.Handle(ctx, named)
}

func (h klogText) WithAttrs(attrs []slog.Attr) slog.Handler {
	return klogText{h.sink.WithAttrs(stringify(attrs))}
}

func (h klogText) WithGroup(name string) slog.Handler { return klogText{h.sink.WithGroup(name)} }

// Stderr describes standard error.
func Stderr() Destination {
	d := Destination{Out: os.Stderr, Terminal: term.IsTerminal(int(os.Stderr.Fd()))}
	if connected, _ := journal.StderrIsJournalStream(); connected { // false if JOURNAL_STREAM is malformed
		d.Journal = journal.Send
	}
	d.Color = d.Terminal && Color(os.Getenv)
	return d
}

// Color reports whether the environment permits colours on a terminal.
func Color(getenv func(string) string) bool {
	return getenv("NO_COLOR") == "" && getenv("TERM") != "dumb"
}
