package volumes

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestMayHaveMounts(t *testing.T) {
	unshare.Require(t)
	m := newManager(t)
	p, dir := podWithSubPath(t, m, "file")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	require.NoError(t, os.Symlink(m.PodDir(uid), filepath.Join(dir, "link")))
	_, supported := probeMountPoint(dir)
	require.Equal(t, !supported, mayHaveMounts(m.PodDir(uid)))

	_, err := m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
	require.NoError(t, err)
	require.True(t, mayHaveMounts(m.PodDir(uid)), "a bind-mounted file")
	require.True(t, mayHaveMounts(filepath.Join(dir, "link")), "the root is a symlink")

	for i := range maxProbedFiles {
		require.NoError(t, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600))
	}
	require.True(t, mayHaveMounts(dir), "too many files")
	require.NoError(t, m.TearDown(t.Context(), uid))
}
