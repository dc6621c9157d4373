package logging

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
)

// journalSocket is the socket of journald's native protocol.
const journalSocket = "/run/systemd/journal/socket"

// identifier is what journalctl shows before each line.
const identifier = "nodelet"

// Priorities of syslog.
const (
	priorityError   = 3
	priorityWarning = 4
	priorityInfo    = 6
	priorityDebug   = 7
)

func priorityOf(level slog.Level) int {
	switch {
	case level >= slog.LevelError:
		return priorityError
	case level >= slog.LevelWarn:
		return priorityWarning
	case level >= slog.LevelInfo:
		return priorityInfo
	}
	return priorityDebug
}

// journal sends entries in journald's native protocol, one datagram each. The journal package of go-systemd is not
// used, because its socket path is fixed and it hides whether the socket exists.
//
// An entry that cannot be sent, because journald is down or the entry is too long, is written to the stream with a
// priority prefix and without its fields.
type journal struct {
	socket string
	stream io.Writer

	mu   sync.Mutex // guards conn and stream
	conn *net.UnixConn
}

func newJournal(socket string, stream io.Writer) *journal {
	return &journal{socket: socket, stream: stream}
}

func (j *journal) write(r slog.Record, attrs []slog.Attr, text string) error {
	entry := entryOf(r, attrs, text)
	j.mu.Lock()
	defer j.mu.Unlock()
	// Retry once, in case journald was restarted.
	for range 2 {
		if j.conn == nil {
			conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: j.socket, Net: "unixgram"})
			if err != nil {
				break
			}
			j.conn = conn
		}
		if _, err := j.conn.Write(entry); err == nil {
			return nil
		}
		_ = j.conn.Close()
		j.conn = nil
	}
	prefix := fmt.Sprintf("<%d>", priorityOf(r.Level))
	_, err := io.WriteString(j.stream, prefix+strings.ReplaceAll(text, "\n", "\n"+prefix)+"\n")
	return err
}

// entryOf returns the datagram of an entry.
func entryOf(r slog.Record, attrs []slog.Attr, text string) []byte {
	var out bytes.Buffer
	field(&out, "MESSAGE", text)
	field(&out, "PRIORITY", strconv.Itoa(priorityOf(r.Level)))
	field(&out, "SYSLOG_IDENTIFIER", identifier)
	if r.PC != 0 {
		frame, _ := goruntime.CallersFrames([]uintptr{r.PC}).Next()
		field(&out, "CODE_FILE", frame.File)
		field(&out, "CODE_LINE", strconv.Itoa(frame.Line))
		field(&out, "CODE_FUNC", frame.Function)
	}
	for _, a := range attrs {
		for _, part := range normalizeAttr(a) {
			field(&out, fieldName(part.Key), part.Value.Resolve().String())
		}
	}
	return out.Bytes()
}

// field writes a field. A multi-line value is length-prefixed.
func field(out *bytes.Buffer, name, value string) {
	out.WriteString(name)
	if !strings.Contains(value, "\n") {
		out.WriteString("=" + value + "\n")
		return
	}
	out.WriteByte('\n')
	_ = binary.Write(out, binary.LittleEndian, uint64(len(value))) // writing to a Buffer cannot fail
	out.WriteString(value + "\n")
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
