package logging

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Printable returns a writer that shows control characters, as \x1b, in place of passing them
// on: what a container says is not to steer the terminal of who reads it.
func Printable(w io.Writer) io.Writer { return printer{w} }

// Unwrap returns what is behind a writer of Printable, and any other one as it is.
func Unwrap(w io.Writer) io.Writer {
	if p, is := w.(printer); is {
		return p.w
	}
	return w
}

type printer struct{ w io.Writer }

// Write implements io.Writer.
func (p printer) Write(text []byte) (int, error) {
	if _, err := io.WriteString(p.w, printable(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// printable shows the control characters of a text, but for ends of lines and tabs.
func printable(text string) string {
	if !strings.ContainsFunc(text, steers) {
		return text
	}
	var out strings.Builder
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		lost := r == utf8.RuneError && size > 1 // somebody replaced it before
		if steers(r) && !lost {
			for _, b := range []byte(text[i : i+size]) {
				fmt.Fprintf(&out, `\x%02x`, b)
			}
		} else {
			out.WriteString(text[i : i+size])
		}
		i += size
	}
	return out.String()
}

// steers reports whether a terminal does something at a character. One that is not valid may
// be a control character of an older terminal.
func steers(r rune) bool {
	return r == utf8.RuneError || unicode.IsControl(r) && r != '\n' && r != '\t'
}
