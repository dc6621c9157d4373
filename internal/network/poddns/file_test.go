package poddns

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRewriteUndoesEditsOnlyOnRequest(t *testing.T) {
	const created, second, third = "search a.test.\nnameserver 192.0.2.1\n", "search b.test.\nnameserver 192.0.2.2\n", "nameserver ::3\n"
	path := filepath.Join(t.TempDir(), "resolv.conf")
	policy := keepEdits
	rewritten := func(content, text string) string {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		require.NoError(t, rewrite(path, created, text, policy))
		out, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(out)
	}
	require.Equal(t, created, rewritten(created, created))
	updated := rewritten(created, second)
	require.Contains(t, updated, second)
	require.Equal(t, header(third)+third, rewritten(updated, third))
	for _, edited := range []string{"nameserver 10.8.0.1\n", updated + "options rotate\n", created + strings.Repeat("\n", maxFileBytes)} {
		policy = keepEdits
		require.Equal(t, edited, rewritten(edited, third))
		policy = undoEdits
		require.Equal(t, header(normalize(created))+created, rewritten(edited, created))
	}
}
