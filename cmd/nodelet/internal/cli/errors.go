package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
)

// errorPrefix begins the output of a command that has failed.
const errorPrefix = "nodelet: "

// FormattedError is an error that has a layout of its own.
type FormattedError interface {
	error
	// PrintTo prints the error. Its first line begins with prefix.
	PrintTo(w io.Writer, prefix string)
}

// PrintError prints the error of a command. On a terminal it wraps the lines, except for those that are indented: they quote a command,
// a manifest or a log.
func PrintError(w io.Writer, err error) {
	prefix := errorPrefix
	for _, part := range joinedErrors(err) {
		if formatted, is := errors.AsType[FormattedError](part); is {
			formatted.PrintTo(w, prefix)
			prefix = ""
			continue
		}
		for line := range strings.SplitSeq(part.Error(), "\n") {
			if width := WidthOf(w); width > 0 && !strings.HasPrefix(line, " ") {
				fmt.Fprintln(w, wrap.Line(prefix, "  ", line, width))
			} else {
				fmt.Fprintln(w, prefix+line)
			}
			prefix = ""
		}
	}
}

// joinedErrors undoes errors.Join. An error of fmt.Errorf can wrap several errors too, but has a text of its own.
func joinedErrors(err error) (parts []error) {
	joined, is := err.(interface{ Unwrap() []error })
	if !is || errors.Join(joined.Unwrap()...).Error() != err.Error() {
		return []error{err}
	}
	for _, part := range joined.Unwrap() {
		parts = append(parts, joinedErrors(part)...)
	}
	return parts
}
