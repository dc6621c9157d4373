package volumes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

// TestUpdateHosts checks that the file keeps its inode and, up to a limit, the lines that containers added.
func TestUpdateHosts(t *testing.T) {
	m := New(Options{Root: t.TempDir()})
	uid := types.UID("u")
	require.NoError(t, m.UpdateHosts(uid, "a\n"), "a pod without a hosts file")
	require.NoFileExists(t, m.hostsFile(uid))
	require.NoError(t, os.MkdirAll(filepath.Dir(m.hostsFile(uid)), 0o700))
	require.NoError(t, m.setUpHosts(uid, "first\n"))
	mounted, err := os.OpenFile(m.hostsFile(uid), os.O_RDWR|os.O_APPEND, 0)
	require.NoError(t, err)
	defer func() { _ = mounted.Close() }()
	_, err = mounted.WriteString("192.0.2.1 mine\n")
	require.NoError(t, err)
	for _, text := range []string{"a much longer text than before\n", "short\n", ""} {
		require.NoError(t, m.UpdateHosts(uid, text))
		got := make([]byte, 1000)
		n, _ := mounted.ReadAt(got, 0)
		require.Equal(t, text+hostsEndMarker+"192.0.2.1 mine\n", string(got[:n]))
	}
	_, err = mounted.WriteString(strings.Repeat("x", maxAppendedBytes))
	require.NoError(t, err)
	require.NoError(t, m.UpdateHosts(uid, "a\n"))
	info, err := mounted.Stat()
	require.NoError(t, err)
	require.EqualValues(t, len("a\n"+hostsEndMarker), info.Size())
	require.Error(t, m.UpdateHosts("../x", ""))
}
