package printable

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestList(t *testing.T) {
	require.Empty(t, List(nil, ", ", 2))
	require.Equal(t, "a or b", List([]string{"a", "b"}, " or ", 2))
	require.Equal(t, "a, b and 1 more", List([]string{"a", "b", "c"}, ", ", 2))
}

func TestImage(t *testing.T) {
	require.Equal(t, "web:1", Image("web:1"))
	require.Equal(t, "web@sha256:aaaaaaaaaaaa", Image("web@sha256:"+strings.Repeat("a", 64)))
}

func TestShellWord(t *testing.T) {
	for text, want := range map[string]string{"apps/shop.yaml": "apps/shop.yaml", "": "''", "$HOME": "'$HOME'", "it's": `'it'\''s'`} {
		require.Equal(t, want, ShellWord(text))
	}
}
