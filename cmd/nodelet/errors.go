package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
)

// errorPrefix begins the output of a command that has failed.
const errorPrefix = "nodelet: "

// blockError is a failed release whose text a terminal shows as a block.
type blockError struct {
	error
	// block is nil if an earlier error has the block, as for the workloads that wait for one hook.
	block *verdictBlock
}

// printError prints the error of a command. On a terminal it wraps the lines, except for those that are indented: they quote a command,
// a manifest or a log.
func printError(w io.Writer, err error) {
	prefix := errorPrefix
	for _, part := range joinedErrors(err) {
		if failed, is := errors.AsType[*blockError](part); is {
			if failed.block != nil {
				failed.block.print(w, prefix)
			}
			prefix = ""
			continue
		}
		for line := range strings.SplitSeq(part.Error(), "\n") {
			if width := widthOf(w); width > 0 && !strings.HasPrefix(line, " ") {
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
