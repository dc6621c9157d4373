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

// dumpBytes is more than all buffers between a container and a reader hold.
const dumpBytes = 12_000_000

// countWithPause reads to the end, but pauses for longer than the period of pings while some bytes are left.
func countWithPause(r io.Reader, left int64) int64 {
	first, _ := io.CopyN(io.Discard, r, dumpBytes-left)
	time.Sleep(7 * time.Second)
	rest, _ := io.Copy(io.Discard, r)
	return first + rest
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

		// Slow readers get all output. How much must be left for the end to wait in the runtime's socket depends on the kernel.
		var readers sync.WaitGroup
		for left := int64(2_000_000); left <= 8_000_000; left += 1_000_000 {
			// Each download has its own command, because a stalled connection holds up the others.
			address := n.onTerminal("port-forward", "site-0", ":http").await(`Forwarding from (127\S+) -> 8080`)[1]
			readers.Go(func() {
				dump := n.cli("exec", "site-0", "--", "head", "-c", strconv.Itoa(dumpBytes), "/dev/zero")
				output, err := dump.StdoutPipe()
				if assert.NoError(t, err) && assert.NoError(t, dump.Start()) {
					assert.EqualValues(t, dumpBytes, countWithPause(output, left), "exec with %d bytes left", left)
					assert.NoError(t, dump.Wait())
				}
			})
			readers.Go(func() {
				if download, err := net.Dial("tcp", address); assert.NoError(t, err) {
					assert.EqualValues(t, dumpBytes, countWithPause(download, left), "port-forward with %d bytes left", left)
					_ = download.Close()
				}
			})
		}
		readers.Wait()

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
