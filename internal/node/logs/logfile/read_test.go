package logfile

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/test/needs"
)

// referenceOutput is the reference implementation.
func referenceOutput(total int, tail int64, o Options) string {
	var all []string
	for n := range total {
		stream := Stdout
		if n%2 == 1 {
			stream = Stderr
		}
		if o.Stream != "" && o.Stream != stream {
			continue
		}
		all = append(all, strconv.Itoa(n))
	}
	if tail >= 0 && int(tail) < len(all) {
		all = all[len(all)-int(tail):]
	}
	var b strings.Builder
	for _, n := range all {
		number, _ := strconv.Atoi(n) // always numeric
		at := firstLineTime().Add(time.Duration(number) * time.Second)
		if at.Before(o.Since) {
			continue
		}
		if o.Timestamps {
			b.WriteString(at.Format(outputTimeLayout) + " ")
		}
		b.WriteString("line " + n + "\n")
	}
	text := b.String()
	if o.LimitBytes > 0 {
		text = text[:min(int(o.LimitBytes), len(text))]
	}
	return text
}

// Reads across rotated files match an in-memory reference implementation.
func TestReadMatchesReference(t *testing.T) {
	needs.Long(t)
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 7))
		c := newContainer(t)
		for i := range random.IntN(5) {
			c.write(random.IntN(40))
			r := c.rotator(rotationTime(i))
			r.Policy = Policy{MaxBytes: 0, MaxFiles: 100}
			_, err := r.Check(t.Context(), c.path)
			require.NoError(t, err)
		}
		c.write(random.IntN(3) * random.IntN(2000))
		o := Options{Stream: []string{"", "", Stdout, Stderr}[random.IntN(4)], Timestamps: random.IntN(2) == 0}
		tail := int64(-1)
		switch random.IntN(3) {
		case 0:
			tail = int64(random.IntN(c.next + 5))
		case 1:
			o.Since = firstLineTime().Add(time.Duration(random.IntN(c.next+5)) * time.Second)
		}
		if random.IntN(4) == 0 {
			o.LimitBytes = int64(1 + random.IntN(300))
		}
		require.Equal(t, referenceOutput(c.next, tail, o), c.read(tail, o), "seed %d: tail %d, %+v, %v", seed, tail, o, c.files())
	}
}

func TestTailReadsLittle(t *testing.T) {
	c := newContainer(t)
	c.write(20000)
	f, err := os.Open(c.path)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	info, err := f.Stat()
	require.NoError(t, err)
	counted := &countingReader{f: f}
	_, found, err := tailOffset(counted, info.Size(), 10, "", true)
	require.NoError(t, err)
	require.EqualValues(t, 10, found)
	require.LessOrEqual(t, counted.bytes, tailBlock)
	require.Greater(t, info.Size(), int64(10*tailBlock))
}

type countingReader struct {
	f     *os.File
	bytes int
}

func (c *countingReader) ReadAt(p []byte, at int64) (int, error) {
	n, err := c.f.ReadAt(p, at)
	c.bytes += n
	return n, err
}

func TestLineEdgeCases(t *testing.T) {
	long := strings.Repeat("x", 3*chunkBytes)
	const timestamp = "2026-01-02T03:04:05.5Z "
	for name, tc := range map[string]struct {
		raw, want string
		o         Options
	}{
		"no content":                      {timestamp + "stdout F \n" + timestamp + "stderr F\n", "\n\n", Options{}},
		"content with spaces":             {timestamp + "stdout F  a  b \n", " a  b \n", Options{}},
		"unknown tags":                    {timestamp + "stdout P:x a\n" + timestamp + "stdout F:y:z b\n", "ab\n", Options{}},
		"a split line has one timestamp":  {timestamp + "stdout P a\n" + timestamp + "stdout F b\n", "2026-01-02T03:04:05.500000000Z ab\n", Options{Timestamps: true}},
		"malformed line":                  {"hello\n", "hello\n", Options{}},
		"NUL bytes after a power failure": {timestamp + "stdout F a\n" + strings.Repeat("\x00", 500) + timestamp + "stdout F b\n", "a\nb\n", Options{}},
		"unterminated last line":          {timestamp + "stdout F a\n" + timestamp + "stdout F b", "a\nb\n", Options{}},
		"longer than the buffer":          {timestamp + "stdout F " + long + "\n" + timestamp + "stdout F b\n", long + "\nb\n", Options{}},
		"long line in a filtered stream":  {timestamp + "stderr F " + long + "\n" + timestamp + "stdout F b\n", "b\n", Options{Stream: Stdout}},
		"long partial line":               {timestamp + "stdout P " + long + "\n" + timestamp + "stdout F b\n", long + "b\n", Options{}},
		"a limit in the middle of a line": {timestamp + "stdout F abcdef\n", "abc", Options{LimitBytes: 3}},
		"a limit at the end of a line":    {timestamp + "stdout F ab\n" + timestamp + "stdout F cd\n", "ab\n", Options{LimitBytes: 3}},
		"inherits the previous timestamp": {timestamp + "stdout F a\nhello\n", "a\nhello\n", Options{Since: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newContainer(t)
			_, err := c.file.WriteString(tc.raw)
			require.NoError(t, err)
			require.Equal(t, tc.want, c.read(-1, tc.o))
		})
	}
}

// An unterminated last line counts as a line, and is not joined with the restarted container's output.
func TestUnfinishedLine(t *testing.T) {
	const timestamp = "2026-01-02T03:04:05.5Z "
	c := newContainer(t)
	write := func(text string) {
		_, err := c.file.WriteString(text)
		require.NoError(t, err)
	}
	all := Options{}
	write(timestamp + "stdout F a\n" + timestamp + "stderr F b\n" + timestamp + "stdout P c\n" + timestamp + "stdout P d\n")
	for tail, want := range map[int64]string{0: "", 1: "cd", 2: "b\ncd", 3: "a\nb\ncd", 9: "a\nb\ncd"} {
		require.Equal(t, want, c.read(tail, all), "%d lines", tail)
	}
	require.Equal(t, "b\n", c.read(1, Options{Stream: Stderr}))
	require.Equal(t, "a\ncd", c.read(2, Options{Stream: Stdout}))

	// A line that spans a rotation is joined.
	for i := range 2 { // the second rotation compresses the first file
		r := c.rotator(rotationTime(i))
		r.Policy = Policy{MaxBytes: 0, MaxFiles: 100}
		_, err := r.Check(t.Context(), c.path)
		require.NoError(t, err)
		require.Equal(t, "cd", c.read(1, all), "%v", c.files())
		require.Equal(t, "b\ncd", c.read(2, all), "%v", c.files())
	}
	write(timestamp + "stdout F e\n")
	require.Equal(t, "b\ncde\n", c.read(2, all), "%v", c.files())

	write(timestamp + "stdout P f\n")
	next := Path(filepath.Dir(c.path), 4)
	require.NoError(t, os.WriteFile(next, []byte(timestamp+"stdout F g\n"), 0o600))
	var b strings.Builder
	out := NewOutput(&b, nil, Options{LimitBytes: -1})
	for _, path := range []string{c.path, next} {
		require.NoError(t, Follow(t.Context(), out, path, 1, nil, func() bool { return true }))
	}
	require.Equal(t, "f\ng\n", b.String())
}

func TestReadMissingLog(t *testing.T) {
	require.ErrorIs(t, Read(NewOutput(new(strings.Builder), nil, Options{LimitBytes: -1}), Path(t.TempDir(), 0), -1), fs.ErrNotExist)
}

// syncBuffer collects a follower's output.
type syncBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *syncBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *syncBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// startFollower starts a follower, and returns its output and a stop function.
func startFollower(t *testing.T, c *container, tail int64) (output *syncBuffer, stopFollower func()) {
	t.Helper()
	output = &syncBuffer{}
	var exited atomic.Bool
	result := make(chan error, 1)
	go func() {
		changes, stop, _ := host.WatchDir(filepath.Dir(c.path))
		defer stop()
		result <- Follow(t.Context(), NewOutput(output, nil, Options{LimitBytes: -1}), c.path, tail, changes, exited.Load)
	}()
	return output, func() {
		t.Helper()
		exited.Store(true)
		require.NoError(t, <-result)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, 20*time.Second, 2*time.Millisecond, what)
}

// TestFollowAcrossRotations checks INV-27: a follower gets each line once and in order, despite rapid rotation.
func TestFollowAcrossRotations(t *testing.T) {
	c := newContainer(t)
	output, stopFollower := startFollower(t, c, -1)
	rotations := 0
	for c.next < 60_000 {
		c.write(500)
		r := c.rotator(time.Now())
		r.Policy = Policy{MaxBytes: 1000, MaxFiles: 10_000}
		if rotations%3 == 0 {
			r.afterStep = func(string) error { c.write(7); return nil }
		}
		_, err := r.Check(t.Context(), c.path)
		require.NoError(t, err)
		rotations++
	}
	stopFollower()
	require.Equal(t, lines(0, c.next), output.String())
}

// A stalled reader resumes after its file was rotated and compressed.
func TestFollowSlowly(t *testing.T) {
	c := newContainer(t)
	c.write(10)
	r := &reader{path: c.path}
	defer r.close()
	var b strings.Builder
	out := NewOutput(&b, nil, Options{LimitBytes: -1})
	require.NoError(t, r.copy(out, true, time.Now()))
	for i := range 4 {
		c.write(10)
		_, err := c.rotator(rotationTime(i)).Check(t.Context(), c.path)
		require.NoError(t, err)
	}
	c.write(1)
	require.NoError(t, r.finish(out, time.Now()))
	require.NoError(t, out.Flush())
	require.Equal(t, lines(0, 51), b.String())
}

// TestFollowSlowlyFromTheStart covers a file that was empty when it was opened.
func TestFollowSlowlyFromTheStart(t *testing.T) {
	c := newContainer(t)
	r := &reader{path: c.path}
	defer r.close()
	var b strings.Builder
	out := NewOutput(&b, nil, Options{LimitBytes: -1})
	for i := range 4 {
		c.write(10)
		_, err := c.rotator(rotationTime(i)).Check(t.Context(), c.path)
		require.NoError(t, err)
		if i == 0 {
			require.NoError(t, r.copy(out, true, time.Now()))
			require.Equal(t, c.path, r.current.seg.path)
		}
	}
	c.write(1)
	require.NoError(t, r.finish(out, time.Now()))
	require.NoError(t, out.Flush())
	require.Equal(t, lines(0, 41), b.String())
}

// TestFollowTooSlowly checks that a slow follower skips removed files and repeats no line.
func TestFollowTooSlowly(t *testing.T) {
	c := newContainer(t)
	c.write(10)
	r := &reader{path: c.path}
	defer r.close()
	var b strings.Builder
	out := NewOutput(&b, nil, Options{LimitBytes: -1})
	require.NoError(t, r.copy(out, true, time.Now()))
	for i := range 8 {
		c.write(10)
		_, err := c.rotator(rotationTime(i)).Check(t.Context(), c.path)
		require.NoError(t, err)
	}
	c.write(1)
	require.NoError(t, r.finish(out, time.Now()))
	require.NoError(t, out.Flush())
	require.Equal(t, lines(0, 20)+lines(50, 91), b.String(), "the open file and the remaining ones")
}

// TestLateLines covers writes to the old file just after a rotation.
func TestLateLines(t *testing.T) {
	c := newContainer(t)
	c.write(10)
	output, stopFollower := startFollower(t, c, -1)
	eventually(t, "the first lines", func() bool { return output.String() == lines(0, 10) })
	old, err := os.OpenFile(c.path, os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	require.NoError(t, c.rotator(rotationTime(0)).rotate(t.Context(), c.path))
	c.write(1) // 10, into the new file
	eventually(t, "the line of the new file", func() bool { return output.String() == lines(0, 11) })
	_, err = old.WriteString(raw(11))
	require.NoError(t, err)
	require.NoError(t, old.Close())
	eventually(t, "the late line", func() bool { return output.String() == lines(0, 12) })
	stopFollower()
}

func TestFollow(t *testing.T) {
	t.Run("tail 0 streams only new lines", func(t *testing.T) {
		c := newContainer(t)
		c.write(10)
		output, stopFollower := startFollower(t, c, 0)
		// Wait until the follower is running.
		eventually(t, "a line", func() bool { c.write(1); return output.String() != "" })
		stopFollower()
		require.True(t, strings.HasSuffix(lines(10, c.next), output.String()), output.String())
	})
	t.Run("log does not exist yet", func(t *testing.T) {
		c := newContainer(t)
		require.NoError(t, os.Remove(c.path))
		output, stopFollower := startFollower(t, c, -1)
		require.NoError(t, c.Reopen(t.Context()))
		c.write(5)
		eventually(t, "the lines", func() bool { return output.String() == lines(0, 5) })
		stopFollower()
	})
	t.Run("a reverted rotation", func(t *testing.T) {
		c := newContainer(t)
		output, stopFollower := startFollower(t, c, -1)
		c.write(5)
		require.NoError(t, os.Rename(c.path, c.path+".20260203-040500"))
		eventually(t, "the lines", func() bool { return output.String() == lines(0, 5) })
		require.NoError(t, os.Rename(c.path+".20260203-040500", c.path))
		c.write(5)
		eventually(t, "the remaining lines", func() bool { return output.String() == lines(0, 10) })
		stopFollower()
	})
	t.Run("a truncated file", func(t *testing.T) {
		c := newContainer(t)
		output, stopFollower := startFollower(t, c, -1)
		c.write(5)
		eventually(t, "the lines", func() bool { return output.String() == lines(0, 5) })
		require.NoError(t, os.Truncate(c.path, 0))
		c.write(2)
		eventually(t, "the remaining lines", func() bool { return output.String() == lines(0, 7) })
		stopFollower()
	})
	t.Run("cancellation", func(t *testing.T) {
		c := newContainer(t)
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() {
			result <- Follow(ctx, NewOutput(&syncBuffer{}, nil, Options{LimitBytes: -1}), c.path, -1, nil, func() bool { return false })
		}()
		cancel()
		require.ErrorIs(t, <-result, context.Canceled)
	})
	t.Run("log directory is removed", func(t *testing.T) {
		c := newContainer(t)
		output, stopFollower := startFollower(t, c, -1)
		c.write(5)
		eventually(t, "the lines", func() bool { return output.String() == lines(0, 5) })
		require.NoError(t, os.RemoveAll(filepath.Dir(c.path)))
		c.write(5)
		stopFollower()
		require.Equal(t, lines(0, 10), output.String(), "all lines written before the exit are streamed")
	})
}
