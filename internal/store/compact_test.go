package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompactErasesDeletedValuesAndKeepsTheRest(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	require.NoError(t, os.WriteFile(path+compactSuffix, []byte("left by a crash"), 0o600))
	s, err := Open(path)
	require.NoError(t, err)
	require.NoError(t, s.Put(instance("kept")))
	require.NoError(t, s.PutMeta("secret", []byte(strings.Repeat("hunter2", 5000))))
	require.NoError(t, s.PutMeta("secret", nil))
	inFile := func() bool {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return strings.Contains(string(data), "hunter2")
	}
	require.True(t, inFile())
	require.NoError(t, s.Async().Put(instance("pending")))

	require.NoError(t, s.Compact())
	require.False(t, inFile())
	require.NoError(t, s.Put(instance("later")))
	require.NoError(t, s.Close())
	s, err = Open(path)
	require.NoError(t, err)
	all, err := s.All()
	require.NoError(t, err)
	require.Len(t, all, 3)
	require.NoError(t, s.Close())
}
