package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/clitest"
)

func TestErrorIsWrappedExceptForItsQuotes(t *testing.T) {
	quote := "  " + strings.Repeat("quoted ", 9) + "line"
	err := errors.Join(errors.New("nothing was changed, because the file has an error:\n"+quote), errors.New("another error"))
	require.Equal(t, "nodelet: nothing was changed, because\n  the file has an error:\n"+quote+"\nanother error\n",
		clitest.OnTerminal(t, 40, func(w io.Writer) error {
			PrintError(w, err)
			return nil
		}))
	var out strings.Builder
	PrintError(&out, err)
	require.Equal(t, "nodelet: "+err.Error()+"\n", out.String())
}
