package logfile

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// container fakes a runtime that keeps its log file open until Reopen.
type container struct {
	testing.TB
	path string

	mu               sync.Mutex // guards the fields below
	file             *os.File
	next             int
	reopenErr        error // returned by Reopen
	reopenDespiteErr bool  // Reopen takes effect despite returning reopenErr
}

func newContainer(t *testing.T) *container {
	t.Helper()
	c := &container{TB: t, path: Path(t.TempDir(), 3)}
	require.NoError(t, c.open())
	t.Cleanup(func() { require.NoError(t, c.file.Close()) })
	return c
}

func (c *container) open() error {
	f, err := os.OpenFile(c.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	if c.file != nil {
		require.NoError(c, c.file.Close())
	}
	c.file = f
	return nil
}

func (c *container) Reopen(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reopenErr != nil && !c.reopenDespiteErr {
		return c.reopenErr
	}
	if err := c.open(); err != nil {
		return err
	}
	return c.reopenErr
}

// firstLineTime is the timestamp of the first line; later lines are one second apart.
func firstLineTime() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC) }

// write writes numbered lines, alternating between the streams. Every third line is split into two records.
func (c *container) write(lines int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var b strings.Builder
	for range lines {
		b.WriteString(raw(c.next))
		c.next++
	}
	_, err := c.file.WriteString(b.String())
	require.NoError(c, err)
}

func raw(n int) string {
	timestamp, stream := firstLineTime().Add(time.Duration(n)*time.Second).Format(time.RFC3339Nano), Stdout
	if n%2 == 1 {
		stream = Stderr
	}
	if n%3 == 0 {
		return fmt.Sprintf("%s %s P line \n%s %s F %d\n", timestamp, stream, timestamp, stream, n)
	}
	return fmt.Sprintf("%s %s F line %d\n", timestamp, stream, n)
}

// lines returns the expected output for a half-open range of line numbers.
func lines(from, to int) string {
	var b strings.Builder
	for n := from; n < to; n++ {
		fmt.Fprintf(&b, "line %d\n", n)
	}
	return b.String()
}

func (c *container) rotator(now time.Time) *Rotator {
	return &Rotator{Policy: Policy{MaxBytes: 100, MaxFiles: 5}, Now: now, Reopen: c.Reopen}
}

func (c *container) read(tail int64, o Options) string {
	c.Helper()
	if o.LimitBytes == 0 {
		o.LimitBytes = -1
	}
	var b strings.Builder
	require.NoError(c, Read(NewOutput(&b, nil, o), c.path, tail))
	return b.String()
}

// files returns the sorted file names in the log directory.
func (c *container) files() []string {
	c.Helper()
	entries, err := os.ReadDir(filepath.Dir(c.path))
	require.NoError(c, err)
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

func unzip(t *testing.T, path string) string {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	z, err := gzip.NewReader(f)
	require.NoError(t, err)
	text, err := io.ReadAll(z)
	require.NoError(t, err)
	return string(text)
}
