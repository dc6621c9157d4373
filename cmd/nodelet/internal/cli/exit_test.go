package cli

import (
	"fmt"
	"io"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
)

func TestSudoHint(t *testing.T) {
	denied := fmt.Errorf("cannot lock: %w", syscall.EACCES)
	require.EqualError(t, WithSudoHint(denied, 1000), "cannot lock: permission denied; run with sudo")
	require.Equal(t, denied, WithSudoHint(denied, 0))
	socket := fmt.Errorf("nothing was deleted: %w", &client.PermissionError{})
	require.Equal(t, socket, WithSudoHint(socket, 1000))
	require.Equal(t, io.EOF, WithSudoHint(io.EOF, 1000))
}
