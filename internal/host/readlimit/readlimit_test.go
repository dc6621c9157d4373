package readlimit_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// endless is an infinite reader that counts the bytes read.
type endless struct{ bytesRead int }

func (e *endless) Read(p []byte) (int, error) {
	e.bytesRead += len(p)
	return len(p), nil
}

func TestAll(t *testing.T) {
	for _, tc := range []struct {
		text, want string
		limit      int
		tooLarge   bool
	}{
		{text: "", limit: 0},
		{text: "abc", want: "abc", limit: 4},
		{text: "abc", want: "abc", limit: 3},
		{text: "abc", want: "ab", limit: 2, tooLarge: true},
	} {
		got, err := readlimit.All(strings.NewReader(tc.text), tc.limit)
		require.Equal(t, tc.want, string(got))
		_, tooLarge := errors.AsType[*readlimit.TooLargeError](err)
		require.Equal(t, tc.tooLarge, tooLarge, "%v", err)
	}
	var e endless
	got, err := readlimit.All(&e, 4096)
	require.EqualError(t, err, "it is larger than 4.0 KiB")
	require.Len(t, got, 4096)
	require.Equal(t, 4097, e.bytesRead)
}

func TestBuffer(t *testing.T) {
	b := readlimit.Buffer{Limit: 4}
	for _, step := range []struct {
		write, want string
		truncated   bool
	}{{"ab", "ab", false}, {"cd", "abcd", false}, {"e", "abcd", true}, {"", "abcd", true}} {
		n, err := b.Write([]byte(step.write))
		require.NoError(t, err)
		require.Equal(t, len(step.write), n)
		require.Equal(t, step.want, string(b.Bytes()))
		require.Equal(t, step.truncated, b.Truncated())
	}

	// os/exec uses io.Copy, which would bypass Write if Buffer had a ReadFrom method.
	b = readlimit.Buffer{Limit: 4}
	_, err := io.CopyN(&b, &endless{}, 1<<20)
	require.NoError(t, err)
	require.Len(t, b.Bytes(), 4)
}

func TestFile(t *testing.T) {
	dir := t.TempDir()
	sparse, pipe := filepath.Join(dir, "sparse"), filepath.Join(dir, "pipe")
	require.NoError(t, os.WriteFile(sparse, []byte("abc"), 0o600))
	got, err := readlimit.File(sparse, 3)
	require.NoError(t, err)
	require.Equal(t, "abc", string(got))
	require.NoError(t, os.Truncate(sparse, 1<<40))
	got, err = readlimit.File(sparse, 3)
	require.EqualError(t, err, "read "+sparse+": it is larger than 3 B")
	require.Equal(t, "abc", string(got))

	require.NoError(t, unix.Mkfifo(pipe, 0o600))
	_, err = readlimit.File(pipe, 3)
	require.ErrorContains(t, err, "it is not a regular file", "a FIFO is rejected without blocking")
	_, err = readlimit.File(filepath.Join(dir, "none"), 3)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// TestCommandLine checks that a terabyte-sized command line is truncated.
func TestCommandLine(t *testing.T) {
	proc := t.TempDir()
	file := filepath.Join(proc, "7", "cmdline")
	require.NoError(t, os.Mkdir(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, []byte("sleep\x001\x00"), 0o600))
	require.Equal(t, "sleep\x001\x00", readlimit.CommandLine(proc, 7))
	require.NoError(t, os.Truncate(file, 1<<40))
	require.Len(t, readlimit.CommandLine(proc, 7), 4096)
	require.Empty(t, readlimit.CommandLine(proc, 8))
}
