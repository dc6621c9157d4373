package logfile

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The line limit applies first, and then the byte limit.
func TestLast(t *testing.T) {
	end := func(text string, n int) string { return text[max(len(text)-n, 0):] }
	for _, rotations := range []int{0, 1, 3} {
		c := newContainer(t)
		for i := range rotations {
			c.write(30)
			r := c.rotator(rotationTime(i))
			r.Policy.MaxBytes = 0
			acted, err := r.Check(t.Context(), c.path)
			require.NoError(t, err)
			require.True(t, acted)
		}
		c.write(30)
		for _, n := range []int{0, 1, 10, 80, 1000} {
			for _, limit := range []int{1, 5, 8, 300, 1 << 20} {
				got, err := Last(c.path, int64(n), limit)
				require.NoError(t, err)
				require.Equal(t, end(lines(max(c.next-n, 0), c.next), limit), got, "%d lines, %d bytes, %v", n, limit, c.files())
			}
		}
	}
	_, err := Last(Path(t.TempDir(), 0), 80, 10)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestLastOfLongLines(t *testing.T) {
	c := newContainer(t)
	_, err := c.file.WriteString("2026-01-02T03:04:05.5Z stderr F " + strings.Repeat("x", 9*chunkBytes) + "\n2026-01-02T03:04:05.5Z stdout P the end")
	require.NoError(t, err)
	got, err := Last(c.path, 80, 10)
	require.NoError(t, err)
	require.Equal(t, "x\n"+"the end", got[1:])
	require.Len(t, got, 10)
}
