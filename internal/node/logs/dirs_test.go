package logs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

func TestRemoveFindsEveryNameOfAPod(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(root, "ns_a-oldnode_u"), 0o700))
	m := New(root, nil, nil, true)
	m.NodeName = "node"
	m.Remove("first", types.NamespacedName{Namespace: "ns", Name: "b"})
	for _, name := range []string{"ns_a_u", "ns_a-node_u", "ns_a_other"} {
		require.NoError(t, os.Mkdir(filepath.Join(root, name), 0o700))
	}
	m.Remove("u", types.NamespacedName{Namespace: "ns", Name: "a"})
	left, err := filepath.Glob(filepath.Join(root, "*"))
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(root, "ns_a_other")}, left)
	require.Empty(t, m.initialDirs, "the root is listed only once")
}
