package deploy

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestPipedInputIsRefusedIfStandardErrorHasLostItsReader(t *testing.T) {
	const manifest = "{apiVersion: v1, kind: ConfigMap, metadata: {name: site}}"
	// Each function returns the command's end of a stream, and the other end if there is one.
	type stream func(t *testing.T) (own, peer *os.File)
	outputPipe := func(t *testing.T) (own, peer *os.File) {
		t.Helper()
		peer, own, err := os.Pipe()
		require.NoError(t, err)
		return own, peer
	}
	inputPipe := func(t *testing.T) (own, peer *os.File) { t.Helper(); peer, own = outputPipe(t); return own, peer }
	socket := func(t *testing.T) (own, peer *os.File) {
		t.Helper()
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		require.NoError(t, err)
		return os.NewFile(uintptr(fds[0]), "own"), os.NewFile(uintptr(fds[1]), "peer")
	}
	journal := func(t *testing.T) (own, peer *os.File) { // journald only reads, and shuts down the other direction
		t.Helper()
		own, peer = socket(t)
		require.NoError(t, unix.Shutdown(int(peer.Fd()), unix.SHUT_WR))
		return own, peer
	}
	open := func(path string) stream {
		return func(t *testing.T) (own, peer *os.File) {
			t.Helper()
			own, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
			require.NoError(t, err)
			peer, err = os.OpenFile(path, os.O_WRONLY, 0)
			require.NoError(t, err)
			return own, peer
		}
	}
	for name, c := range map[string]struct {
		stdin, stderr       stream
		hangsUp, isAccepted bool
	}{
		"pipes":         {inputPipe, outputPipe, true, false},
		"sockets":       {socket, socket, true, false},
		"reader stays":  {inputPipe, outputPipe, false, true},
		"journal":       {inputPipe, journal, false, true},
		"input is file": {open(filepath.Join(t.TempDir(), "input")), outputPipe, true, true},
		"log file":      {inputPipe, open(filepath.Join(t.TempDir(), "log")), true, true},
		"null device":   {inputPipe, open(os.DevNull), true, true},
	} {
		t.Run(name, func(t *testing.T) {
			stdin, sender := c.stdin(t)
			stderr, reader := c.stderr(t)
			t.Cleanup(func() { _, _, _ = stdin.Close(), stderr.Close(), reader.Close() })
			_, err := sender.WriteString(manifest)
			require.NoError(t, err)
			require.NoError(t, sender.Close())
			if c.hangsUp {
				require.NoError(t, reader.Close())
			}
			cmd := applyCommand()
			cmd.SetIn(stdin)
			r := inputReader{cmd: cmd, stderr: stderr, seen: map[string]bool{}}
			err = r.read("-")
			if c.isAccepted {
				require.NoError(t, err)
				require.Equal(t, manifest, string(r.inputs[0].data))
			} else {
				require.ErrorContains(t, err, "may be incomplete")
			}
		})
	}
}
