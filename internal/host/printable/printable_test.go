package printable

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLine(t *testing.T) {
	for text, want := range map[string]string{
		`it's "größer" \n`:    `it's "größer" \n`,
		"a\r\n\tb":            `a\r\n\tb`,
		"\x1b[2J\u202e\u00a0": `\x1b[2J\u202e\u00a0`,
		"\xff":                `\xff`,
	} {
		require.Equal(t, want, Line(text))
		require.Equal(t, want, Line(want))
	}
}
