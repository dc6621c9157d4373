package cli

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// Colors are enabled only on a terminal.
func TestColorRequiresTerminal(t *testing.T) {
	require.False(t, UseColor(&bytes.Buffer{}))
	file, err := os.Create(t.TempDir() + "/file")
	require.NoError(t, err)
	require.False(t, UseColor(file))
	require.NoError(t, file.Close())
}
