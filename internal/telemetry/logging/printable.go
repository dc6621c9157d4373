package logging

import (
	"io"

	"nodelet.dev/nodelet/internal/host/printable"
)

// Printable returns a writer that escapes control characters with [printable.Text].
func Printable(w io.Writer) io.Writer { return escapingWriter{w} }

// Unwrap undoes Printable. Other writers are returned unchanged.
func Unwrap(w io.Writer) io.Writer {
	if e, ok := w.(escapingWriter); ok {
		return e.w
	}
	return w
}

type escapingWriter struct{ w io.Writer }

// Write implements io.Writer.
func (e escapingWriter) Write(text []byte) (int, error) {
	if _, err := io.WriteString(e.w, printable.Text(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}
