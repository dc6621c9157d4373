package deploy

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommandLogResumes(t *testing.T) {
	var out strings.Builder
	log := commandLog{out: &out}
	read := func(parts ...string) error {
		log.read = logPosition{}
		for _, part := range parts {
			if _, err := io.WriteString(&log, part); err != nil {
				return err
			}
		}
		return log.checkComplete()
	}
	require.NoError(t, read("a\n", "b"))
	require.NoError(t, read("a", "\nb\nc\n", "d\n"))
	require.ErrorContains(t, read("c\nd\ne\nf\ng\n"), "rotated")
	require.ErrorContains(t, read("g\n"), "rotated")
	require.Equal(t, "a\nb\nc\nd\n", out.String())
	require.False(t, log.isBinary)
	require.NoError(t, read(out.String(), "\x1f\x8b\x00"))
	require.True(t, log.isBinary)
}

func TestOnlyUnreadInputIsPending(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	require.False(t, hasPendingInput(r))
	_, err = w.WriteString("dump")
	require.NoError(t, err)
	require.True(t, hasPendingInput(r))
	require.NoError(t, w.Close())
	require.NoError(t, r.Close())
}
