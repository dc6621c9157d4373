package node

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/test/clitest"
)

func TestPrintCheck(t *testing.T) {
	results := []preflight.Result{
		{Name: "root", Status: preflight.OK, Message: "running as uid 0"},
		{Name: "clock", Status: preflight.Warn, Message: "it says\n1970", Fix: "set it"},
		{Name: "cni config", Status: preflight.Fail, Message: "no network configuration in /etc/cni/net.d", Fix: "write one"},
	}
	var out bytes.Buffer
	require.NoError(t, printCheck(&out, results, false))
	require.Equal(t, `ok    root        running as uid 0
warn  clock       it says 1970
      fix: set it
fail  cni config  no network configuration in /etc/cni/net.d
      fix: write one

3 checks: 1 ok, 1 warn, 1 fail
`, out.String())
	out.Reset()
	require.NoError(t, printCheck(&out, results, true))
	require.Contains(t, out.String(), "\x1b[32mok  \x1b[0m  root  ")
	require.Contains(t, out.String(), "\x1b[33mwarn\x1b[0m  clock")
	require.Contains(t, out.String(), "\x1b[31mfail\x1b[0m  cni config")
	require.NotContains(t, out.String(), "nodelet setup")

	results[2].Changes = []preflight.Change{{Image: "pause"}}
	require.NoError(t, printCheck(&out, results, false))
	require.Contains(t, out.String(), "1 fail\nnodelet setup can fix this, and shows each change first\n")
}

func TestCheckWrapsOnlyOnATerminal(t *testing.T) {
	clitest.RequireWrapsOnlyOnTerminal(t, func(w io.Writer, text string) error {
		return printCheck(w, []preflight.Result{{Message: text, Fix: text}}, false)
	})
}
