package logfile

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// busyClient makes the container log more lines at its first write.
type busyClient struct {
	strings.Builder
	c *container
}

func (b *busyClient) Write(p []byte) (int, error) {
	if b.Len() == 0 {
		b.c.write(10)
	}
	return b.Builder.Write(p)
}

func TestTailOmitsLinesWrittenDuringTheRead(t *testing.T) {
	const written, tail = 20000, 15000 // more than the output buffers
	c := newContainer(t)
	c.write(written)
	client := &busyClient{c: c}
	require.NoError(t, Read(NewOutput(client, nil, Options{LimitBytes: -1}), c.path, tail))
	require.Equal(t, tail, strings.Count(client.String(), "\n"))
	require.True(t, strings.HasSuffix(client.String(), lines(written-1, written)))
}
