package logging

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/slogtest"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"
)

// setup logs into a buffer until the test ends.
func setup(t *testing.T, o Options) *bytes.Buffer {
	t.Helper()
	var out bytes.Buffer
	o.Destination.Out = &out
	before := slog.Default()
	stop, err := Setup(t.Context(), o)
	require.NoError(t, err)
	t.Cleanup(func() {
		stop()
		klog.ClearLogger()
		slog.SetDefault(before)
		require.NoError(t, SetVerbosity(0))
	})
	return &out
}

// logAll logs through each API that the program uses.
func logAll() {
	klog.ErrorS(errors.New("disk full"), "Cannot store", "pod", klog.KRef("dock", "web"), "podUID", "1-2")
	klog.InfoS("Ready", "node", "edge", "count", 2)
	klog.V(1).InfoS("Acting", "container", "main", "multi", "a\nb")
	klog.V(2).InfoS("hidden")
	klog.Warningf("unstructured %s", "warning")
	slog.Warn("Event", "pod", "dock/web", "object", "Node/edge", "containerName", "main", "message", "event text")
}

// TestText checks the default format: klog's text, with the caller's location.
func TestText(t *testing.T) {
	out := setup(t, Options{Format: Text, Verbosity: 1})
	logAll()
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	require.GreaterOrEqual(t, len(lines), 5, out.String())
	require.Regexp(t, `^E\d{4} [\d:.]+ +\d+ setup_test.go:\d+\] "Cannot store" err="disk full" pod="dock/web" podUID="1-2"$`, lines[0])
	require.Regexp(t, `^I.* setup_test.go:\d+\] "Ready" node="edge" count=2$`, lines[1])
	require.Contains(t, out.String(), `W`)
	require.Regexp(t, `(?m)^W.*\] "unstructured warning"$`, out.String())
	require.Regexp(t, `(?m)^W.* setup_test.go:\d+\] "Event" pod="dock/web"`, out.String())
	require.NotContains(t, out.String(), "hidden")
}

// TestTerminal checks the short format, with and without colors.
func TestTerminal(t *testing.T) {
	for _, color := range []bool{false, true} {
		out := setup(t, Options{Format: Text, Verbosity: 1, Destination: Destination{Terminal: true, Color: color}})
		logAll()
		red, plain := "", ""
		if color {
			red, plain = "\x1b\\[31m", "\x1b\\[0m"
		}
		require.Regexp(t, `(?m)^`+red+`\d\d:\d\d:\d\d error: Cannot store err="disk full" pod="dock/web" podUID="1-2"`+plain+`$`, out.String())
		require.Regexp(t, `(?m)^\d\d:\d\d:\d\d Ready node="edge" count=2$`, out.String())
		require.Contains(t, out.String(), `warning: unstructured warning`)
		require.Equal(t, color, strings.Contains(out.String(), "\x1b"))
	}
}

// TestJSON checks the keys that log collectors expect.
func TestJSON(t *testing.T) {
	out := setup(t, Options{Format: JSON, Verbosity: 1})
	logAll()
	var lines []map[string]any
	for text := range strings.Lines(out.String()) {
		require.True(t, strings.HasPrefix(text, `{"ts":"`), text)
		var line map[string]any
		require.NoError(t, json.Unmarshal([]byte(text), &line))
		require.NotEmpty(t, line["ts"])
		delete(line, "ts")
		lines = append(lines, line)
	}
	require.Equal(t, []map[string]any{
		{"level": "error", "msg": "Cannot store", "err": "disk full", "pod": "web", "namespace": "dock", "podUID": "1-2"},
		{"level": "info", "msg": "Ready", "node": "edge", "count": 2.0},
		{"level": "debug", "v": 1.0, "msg": "Acting", "container": "main", "multi": "a\nb"},
		{"level": "warning", "msg": "unstructured warning"},
		{"level": "warning", "msg": "Event", "pod": "web", "namespace": "dock", "object": "Node/edge", "container": "main", "message": "event text"},
	}, lines)
}

// TestVerbosityWhileRunning checks that a change applies at once, to klog and slog.
func TestVerbosityWhileRunning(t *testing.T) {
	out := setup(t, Options{Format: JSON})
	debug := func() { klog.V(3).InfoS("three"); slog.Debug("four") }
	debug()
	require.Empty(t, out.String())
	require.NoError(t, SetVerbosity(4))
	debug()
	require.Contains(t, out.String(), `"msg":"three","v":3`)
	require.Contains(t, out.String(), `"msg":"four","v":4`)
	require.NoError(t, SetVerbosity(3))
	out.Reset()
	debug()
	require.NotContains(t, out.String(), "four")
	require.ErrorContains(t, SetVerbosity(11), "cannot set the log verbosity to 11: must be from 0 to 10")
	_, err := Setup(t.Context(), Options{Format: "xml"})
	require.ErrorContains(t, err, `cannot log in the format "xml": must be text or json`)
	_, err = Setup(t.Context(), Options{Format: Text, Verbosity: -1})
	require.ErrorContains(t, err, "cannot set the log verbosity")
}

// TestHandlers runs slog's conformance tests on the JSON handler.
func TestHandlers(t *testing.T) {
	var out bytes.Buffer
	slogtest.Run(t, func(*testing.T) slog.Handler {
		out.Reset()
		return newJSON(&out)
	}, func(t *testing.T) map[string]any {
		t.Helper()
		var line map[string]any
		require.NoError(t, json.Unmarshal(out.Bytes(), &line))
		if ts, ok := line["ts"]; ok {
			line[slog.TimeKey] = ts
		}
		return line
	})
}

// TestGroups: attributes and groups of a logger reach every line of text.
func TestGroups(t *testing.T) {
	var out bytes.Buffer
	h := slog.New(&lineHandler{writer: &terminal{out: &out}}).With("a", 1).WithGroup("g").With("b", "x")
	h.Info("one", "c", true)
	require.Contains(t, out.String(), ` one a=1 g.b="x" g.c=true`)
}

// TestDestination checks the handling of JOURNAL_STREAM, NO_COLOR and TERM=dumb.
func TestDestination(t *testing.T) {
	var st unix.Stat_t
	require.NoError(t, unix.Fstat(unix.Stderr, &st))
	for stream, want := range map[string]bool{
		itoa(st.Dev) + ":" + itoa(st.Ino): true, itoa(st.Dev) + ":" + itoa(st.Ino+1): false, "": false, "malformed": false,
	} {
		t.Setenv("JOURNAL_STREAM", stream)
		require.Equal(t, want, Stderr().Journal != nil, stream)
	}
	env := map[string]string{}
	getenv := func(name string) string { return env[name] }
	require.True(t, Color(getenv))
	env["NO_COLOR"] = "1"
	require.False(t, Color(getenv))
	env["NO_COLOR"], env["TERM"] = "", "dumb"
	require.False(t, Color(getenv))
}

func itoa(n uint64) string {
	text, _ := json.Marshal(n) //nolint:errchkjson // a number
	return string(text)
}

func handle(t *testing.T, h slog.Handler, level slog.Level, msg string, args ...any) {
	t.Helper()
	slog.New(h).Log(context.Background(), level, msg, args...)
}
