package logging

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/klog/v2"
)

func TestPrintable(t *testing.T) {
	for text, want := range map[string]string{
		"plain, über 日本\tend\n":         "plain, über 日本\tend\n",
		"\x1b]0;owned\a\x1b[2J\rgone":   `\x1b]0;owned\x07\x1b[2J\rgone`,
		"\u009b31m \x9b31m \x7f \ufffd": "\\u009b31m \\x9b31m \\x7f \ufffd",
	} {
		var out bytes.Buffer
		w := Printable(&out)
		n, err := fmt.Fprint(w, text)
		require.NoError(t, err)
		require.Equal(t, len(text), n)
		require.Equal(t, want, out.String())
		require.Same(t, &out, Unwrap(w))
	}
}

// TestLogIsPrintable checks that every format escapes control characters, including in multi-line values, which klog
// does not quote.
func TestLogIsPrintable(t *testing.T) {
	for name, d := range map[string]Destination{"file": {}, "terminal": {Terminal: true}, "journal": {Journal: failToSend}} {
		for _, format := range []string{Text, JSON} {
			t.Run(format+" "+name, func(t *testing.T) {
				out := setup(t, Options{Format: format, Destination: d})
				klog.ErrorS(errors.New("one\n\x1b[2J"), "Failed \x1b[2J", "output", "two\n\x1b[2J")
				slog.Info("Output", "text", "a\n\x1b[2J")
				require.NotContains(t, out.String(), "\x1b")
				require.Contains(t, out.String(), "[2J")
			})
		}
	}
}
