package node

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInfoAndClock(t *testing.T) {
	f, err := ReadInfo("Edge-7")
	require.NoError(t, err)
	require.Equal(t, "edge-7", f.Name)
	require.NotEmpty(t, f.BootID)
	require.Positive(t, f.MemoryBytes)
	c, err := NewClock(f.BootID)
	require.NoError(t, err)
	a := c.Now()
	b := c.Now()
	require.False(t, b.Before(a))
	require.Equal(t, f.BootID, a.BootID)
}
