package credentials

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

func TestFileEncodings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config.json")
	read := func(e encoding.Encoding) ([]entry, []string) {
		text, err := e.NewEncoder().Bytes([]byte(`{"auths": {"registry.example.com": {"username": "me", "password": "café"}}}`))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, text, 0o600))
		entries, problems, err := readDocker(path)
		require.NoError(t, err, e)
		return entries, problems
	}
	for _, e := range []encoding.Encoding{
		unicode.UTF8, unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		entries, problems := read(e)
		require.Empty(t, problems, e)
		require.Len(t, entries, 1, e)
		require.Equal(t, "café", entries[0].auth.Password, e)
	}
	entries, problems := read(charmap.Windows1252)
	require.Empty(t, entries)
	require.Equal(t, []string{`cannot use auths["registry.example.com"] of ` + path + ": it is not UTF-8 text"}, problems)
}
