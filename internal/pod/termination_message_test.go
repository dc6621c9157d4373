package pod

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// A message is truncated at a rune boundary, and is valid UTF-8 for any input.
func TestLastBytes(t *testing.T) {
	tests := map[string]struct {
		text  string
		limit int
		want  string
	}{
		"short":                               {"bye", 3, "bye"},
		"empty":                               {"", 3, ""},
		"zero limit":                          {"bye", 0, ""},
		"negative limit":                      {"bye", -1, ""},
		"keeps the tail":                      {"oh, bye", 3, "bye"},
		"between runes":                       {"aüü", 4, "üü"},
		"not inside a rune":                   {"aüü", 3, "ü"},
		"a long rune":                         {"a😀b", 4, "b"},
		"invalid UTF-8":                       {"a\xff\xfeb", 9, "a\uFFFDb"},
		"only continuation bytes":             {strings.Repeat("\xbf", 9), 6, "\uFFFD"},
		"replacement runes respect the limit": {strings.Repeat("\xffa", 9), 8, "\uFFFDa\uFFFDa"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) { require.Equal(t, tt.want, LastBytes(tt.text, tt.limit)) })
	}
}

func FuzzLastBytes(f *testing.F) {
	f.Add("aüü", 3)
	f.Add("\xff\xbf\xbf", 2)
	f.Fuzz(func(t *testing.T, text string, limit int) {
		got := LastBytes(text, limit)
		require.LessOrEqual(t, len(got), max(limit, 0))
		require.True(t, utf8.ValidString(got))
		if utf8.ValidString(text) {
			require.True(t, strings.HasSuffix(text, got))
			require.Greater(t, len(got)+utf8.UTFMax, min(len(text), max(limit, 0)))
		}
	})
}
