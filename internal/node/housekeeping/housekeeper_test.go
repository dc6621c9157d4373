package housekeeping

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/volumes"
)

type removedGroups struct{ err error }

func (g *removedGroups) Remove(context.Context, types.UID) error { return g.err }

// TestTearDownAfterProcesses: INV-15. Processes that do not die keep the volumes that they
// may write to.
func TestTearDownAfterProcesses(t *testing.T) {
	groups := &removedGroups{errors.New("processes in it do not die")}
	v := volumes.New(volumes.Options{Root: t.TempDir()})
	require.NoError(t, os.MkdirAll(v.PodDir("a"), 0o700))
	require.ErrorIs(t, TearDown(t.Context(), groups, v, "a"), groups.err)
	require.DirExists(t, v.PodDir("a"))
	groups.err = nil
	require.NoError(t, TearDown(t.Context(), groups, v, "a"))
	require.NoDirExists(t, v.PodDir("a"))
}
