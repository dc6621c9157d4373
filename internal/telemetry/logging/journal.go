package logging

import (
	"fmt"
	"io"
	"log/slog"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/coreos/go-systemd/v22/journal"
)

// identifier is what journalctl shows before each line.
const identifier = "nodelet"

func priorityOf(level slog.Level) journal.Priority {
	switch {
	case level >= slog.LevelError:
		return journal.PriErr
	case level >= slog.LevelWarn:
		return journal.PriWarning
	case level >= slog.LevelInfo:
		return journal.PriInfo
	}
	return journal.PriDebug
}

// SendFunc sends an entry to journald, as [journal.Send] does. Like a write to journald's stream, it blocks while journald does
// not read. The library's socket is not connected, so it retries in a busy loop during that time.
type SendFunc func(message string, priority journal.Priority, fields map[string]string) error

// journalWriter sends entries with their fields. An entry that cannot be sent, for example because the agent's mount namespace lacks
// journald's socket, is written to the stream with a priority prefix and without its fields.
type journalWriter struct {
	send SendFunc

	mu     sync.Mutex // guards stream
	stream io.Writer
}

func (j *journalWriter) write(r slog.Record, attrs []slog.Attr, text string) error {
	priority := priorityOf(r.Level)
	if j.send(text, priority, fieldsOf(r, attrs)) == nil {
		return nil
	}
	prefix := fmt.Sprintf("<%d>", priority)
	j.mu.Lock()
	defer j.mu.Unlock()
	_, err := io.WriteString(j.stream, prefix+strings.ReplaceAll(text, "\n", "\n"+prefix)+"\n")
	return err
}

// fieldsOf returns the fields of an entry. Of two attributes with the same field name, the later one is kept.
func fieldsOf(r slog.Record, attrs []slog.Attr) map[string]string {
	fields := map[string]string{"SYSLOG_IDENTIFIER": identifier}
	if r.PC != 0 {
		frame, _ := goruntime.CallersFrames([]uintptr{r.PC}).Next()
		fields["CODE_FILE"], fields["CODE_LINE"], fields["CODE_FUNC"] = frame.File, strconv.Itoa(frame.Line), frame.Function
	}
	for _, a := range attrs {
		for _, part := range normalizeAttr(a) {
			fields[fieldName(part.Key)] = part.Value.Resolve().String()
		}
	}
	return fields
}

// fieldName converts a key such as podUID to POD_UID. Reserved names get a prefix.
func fieldName(key string) string {
	switch key {
	case "pod":
		return "POD_NAME"
	case "namespace":
		return "POD_NAMESPACE"
	case "container":
		return "CONTAINER_NAME"
	}
	var name strings.Builder
	lower := false // the previous character was lowercase or a digit
	for _, c := range key {
		switch {
		case c > unicode.MaxASCII || !unicode.IsLetter(c) && !unicode.IsDigit(c):
			c = '_'
		case unicode.IsUpper(c) && lower:
			name.WriteByte('_')
		}
		lower = unicode.IsLower(c) || unicode.IsDigit(c)
		name.WriteRune(unicode.ToUpper(c))
	}
	out := strings.Trim(name.String(), "_")
	if out == "" || unicode.IsDigit(rune(out[0])) || reserved(out) {
		out = "NODELET_" + out
	}
	return out[:min(len(out), 64)] // journald's limit
}

// reserved reports whether a field has a meaning for the journal.
func reserved(name string) bool {
	return slices.Contains([]string{"MESSAGE", "MESSAGE_ID", "PRIORITY", "ERRNO"}, name) ||
		strings.HasPrefix(name, "CODE_") || strings.HasPrefix(name, "SYSLOG_")
}
