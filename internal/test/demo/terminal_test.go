package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTerminalShowsCommandsAndStopsAtTheFirstFailure(t *testing.T) {
	for reason, fail := range map[string]func(*terminal){
		`"exit 3" ended with exit status 3, want exit status 0`: func(term *terminal) { term.run(t.Context(), "exit 3") },
		`"true" ended with exit status 0, want exit status 1`:   func(term *terminal) { term.runWithExitCode(t.Context(), "true", 1) },
		"this check has failed: it serves":                      func(term *terminal) { term.check(false, "it serves") },
	} {
		var out strings.Builder
		term := &terminal{out: &out}
		term.set(t.Context(), "export WORD=hello")
		require.Equal(t, "hello\n", term.run(t.Context(), "echo $WORD >&2"))
		require.Equal(t, "\n$ export WORD=hello\n\n$ echo $WORD >&2\nhello\n", out.String())

		fail(term)
		shown := out.String()
		term.run(t.Context(), "echo later")
		term.check(true, "later")
		require.EqualError(t, term.err, reason)
		require.Equal(t, shown, out.String())
	}
}
