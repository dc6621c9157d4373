package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// dumpBytes is more than the buffers of the client hold, so that the end of a dump waits in the runtime's socket.
const dumpBytes = 8_000_000

// slowCount reads to the end at a rate that keeps the last megabytes waiting for several periods of pings.
func slowCount(r io.Reader) (total int64) {
	const bytesPerSecond = 400_000
	for {
		n, err := io.CopyN(io.Discard, r, bytesPerSecond/10)
		if total += n; err != nil {
			return total
		}
		time.Sleep(time.Second / 10)
	}
}

// TestRealTransfersArriveWholeOrFail moves data through exec and port-forward.
func TestRealTransfersArriveWholeOrFail(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("site", strings.Replace(siteDeployment, "echo, served", fmt.Sprintf(`head, -c, "%d", /dev/zero`, dumpBytes), 1))
		n.awaitReady("site-0")

		// Slow readers get all output.
		address := n.onTerminal("port-forward", "site-0", ":http").await(`Forwarding from (127\S+) -> 8080`)[1]
		download, err := net.Dial("tcp", address)
		require.NoError(t, err)
		defer func() { _ = download.Close() }()
		dump := n.cli("exec", "site-0", "--", "head", "-c", strconv.Itoa(dumpBytes), "/dev/zero")
		output, err := dump.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, dump.Start())
		var readers sync.WaitGroup
		for name, r := range map[string]io.Reader{"exec": output, "port-forward": download} {
			readers.Go(func() { assert.EqualValues(t, dumpBytes, slowCount(r), name) })
		}
		readers.Wait()
		require.NoError(t, dump.Wait())

		// An upload that containerd cuts off fails, and the form that the message names works.
		input, producer, err := os.Pipe()
		require.NoError(t, err)
		defer func() { _, _ = producer.Close(), input.Close() }()
		fmt.Fprintln(producer, "the first half")
		cut := n.cli("exec", "-i", "site-0", "--", "sh", "-c", "exec cat >/dev/shm/file")
		cut.Stdin = input
		message, err := cut.CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(message), "tee FILE")

		upload := n.cli("exec", "-i", "site-0", "--", "tee", "/dev/shm/file")
		upload.Stdin = bytes.NewReader(make([]byte, dumpBytes))
		require.NoError(t, upload.Run())
		size, err := n.cli("exec", "site-0", "--", "wc", "-c", "/dev/shm/file").Output()
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintln(dumpBytes, "/dev/shm/file"), string(size))
	})
}
