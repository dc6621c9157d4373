package store

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTypedAccess(t *testing.T) {
	db, err := Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()

	const ports Value[[]int] = "ports"
	require.NoError(t, ports.Save(db, []int{80}))
	got, err := ports.Load(db)
	require.NoError(t, err)
	require.Equal(t, []int{80}, got)

	require.NoError(t, db.PutMeta("ports", []byte(`[80, "x"]`)))
	got, err = ports.Load(db)
	require.ErrorContains(t, err, "cannot load ports from the state file")
	require.Nil(t, got)

	require.NoError(t, ports.Delete(db))
	got, err = ports.Load(db)
	require.NoError(t, err)
	require.Nil(t, got)

	require.NoError(t, db.SaveEntries("Ports", map[string][]byte{"good": []byte("[1]"), "bad": []byte(`[2, "x"]`)}, nil))
	entries, err := Collection[[]int]("Ports").Load(db)
	require.ErrorContains(t, err, `Ports "bad"`)
	require.Equal(t, map[string][]int{"good": {1}, "bad": nil}, entries)
}
