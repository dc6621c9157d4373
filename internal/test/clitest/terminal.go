package clitest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// OpenTerminal returns both ends of a new pseudo-terminal.
func OpenTerminal(width uint16) (master, terminal *os.File, err error) {
	if master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	fd := int(master.Fd())
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	size := &unix.Winsize{Col: width}
	err = errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0), unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, size))
	if err != nil {
		return nil, nil, errors.Join(err, master.Close())
	}
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	return master, terminal, err
}

// OnTerminal returns what write prints on a pseudo-terminal of the given width.
func OnTerminal(t *testing.T, width uint16, write func(io.Writer) error) string {
	t.Helper()
	master, terminal, err := OpenTerminal(width)
	require.NoError(t, err)
	defer func() { _ = master.Close() }()
	done := make(chan error, 1)
	go func() { done <- errors.Join(write(logging.Printable(terminal)), terminal.Close()) }()
	text, _ := io.ReadAll(master) // a closed terminal reports EIO instead of EOF
	require.NoError(t, <-done)
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// RequireWrapsOnlyOnTerminal passes a long text to write. A pipe must get it on one line, and a terminal must get every word, within
// its width and without a break in a command.
func RequireWrapsOnlyOnTerminal(t *testing.T, write func(w io.Writer, text string) error) {
	t.Helper()
	const command = "nodelet restart deployment/web -n shop"
	text := strings.Repeat("word ", 40) + "run " + command
	var piped strings.Builder
	require.NoError(t, write(&piped, text))
	require.Contains(t, piped.String(), text+"\n")
	for _, width := range []uint16{60, 80, 120} {
		got := OnTerminal(t, width, func(w io.Writer) error { return write(w, text) })
		require.Equal(t, strings.Count(piped.String(), "word"), strings.Count(got, "word"), got)
		require.Equal(t, strings.Count(piped.String(), command), strings.Count(got, command), got)
		for line := range strings.SplitSeq(got, "\n") {
			require.LessOrEqual(t, utf8.RuneCountInString(line), int(width), got)
		}
	}
}
