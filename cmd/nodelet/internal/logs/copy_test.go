package logs

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// writes records each Write.
type writes []string

func (w *writes) Write(p []byte) (int, error) {
	*w = append(*w, string(p))
	return len(p), nil
}

func prefixedLog(r io.Reader) log {
	return log{prefix: "[a] ", open: func(context.Context, agentapi.LogRequest) (io.ReadCloser, error) { return io.NopCloser(r), nil }}
}

func TestPrefixedLinesAreWrittenInBoundedBatches(t *testing.T) {
	const lines, line = 500_000, "[a] text\n"
	var out writes
	require.NoError(t, prefixedLog(strings.NewReader(strings.Repeat("text\n", lines))).copy(t.Context(), &out))
	require.Less(t, len(out), lines/1000)
	total := 0
	for _, batch := range out {
		require.Less(t, len(batch), batchBytes+len(line))
		require.Empty(t, strings.ReplaceAll(batch, line, ""), "another log could write into a line that is split")
		total += len(batch) / len(line)
	}
	require.Equal(t, lines, total)
}

func TestFollowedLineIsWrittenWhenItIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out writes
		r, w := io.Pipe()
		go func() { assert.NoError(t, prefixedLog(r).copy(t.Context(), &out)) }()
		send := func(text string) writes {
			_, err := io.WriteString(w, text)
			require.NoError(t, err)
			synctest.Wait()
			return out
		}
		require.Equal(t, writes{"[a] one\n[a] two\n"}, send("one\ntwo\nthr"))
		require.Equal(t, writes{"[a] three\n"}, send("ee\n")[1:])
		require.Len(t, send("four"), 2)
		require.NoError(t, w.Close())
		synctest.Wait()
		require.Equal(t, writes{"[a] four\n"}, out[2:])
	})
}

func TestOverlongLineHasOnePrefixAndAnErrorLosesNoLine(t *testing.T) {
	var out writes
	long := strings.Repeat("x", 3*lineBytesMax)
	body := io.MultiReader(strings.NewReader("one\n"+long+"\ntwo\nthr"), iotest.ErrReader(io.ErrUnexpectedEOF))
	require.ErrorContains(t, prefixedLog(body).copy(t.Context(), &out), "lost the connection")
	require.Equal(t, "[a] one\n[a] LONG\n[a] two\n[a] thr\n", strings.Replace(strings.Join(out, ""), long, "LONG", 1))
	for _, batch := range out {
		require.LessOrEqual(t, len(batch), lineBytesMax+len("[a] "))
	}
}
