package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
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
	})
}

// TestRealExecGetsAllInput uses commands whose input containerd's CRI plugin would cut off.
func TestRealExecGetsAllInput(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.configure("runtimeClasses: [{name: other, handler: runc}]\n")
		n.start()
		n.apply("site", siteDeployment)
		n.apply("classed", strings.ReplaceAll(siteDeployment, "site", "classed")+"      runtimeClassName: other\n")
		n.awaitReady("site-0")
		command := func(script string, input io.Reader) *exec.Cmd {
			cmd := n.cli("exec", "-i", "site-0", "--", "sh", "-c", script)
			cmd.Stdin = input
			return cmd
		}
		uploaded := func() string { return string(n.stdout("exec", "site-0", "--", "cat", "/dev/shm/file")) }
		const upload = "exec cat >/dev/shm/file 2>&1"

		for _, size := range append(slices.Repeat([]int{0, 1, 700}, 5), dumpBytes) {
			require.NoError(t, command(upload, bytes.NewReader(make([]byte, size))).Run())
			require.Len(t, uploaded(), size)
		}

		// The rest arrives long after both outputs have closed.
		input, producer := io.Pipe()
		go func() {
			_, _ = producer.Write(make([]byte, 100_000))
			time.Sleep(6 * time.Second)
			fmt.Fprint(producer, "rest")
			_ = producer.Close()
		}()
		require.NoError(t, command(upload, input).Run())
		require.Len(t, uploaded(), 100_004)

		// A command need not read its input.
		endless, err := os.Open("/dev/zero")
		require.NoError(t, err)
		defer func() { _ = endless.Close() }()
		require.NoError(t, command("head -c 1", endless).Run())
		output, err := command("echo out; sleep 1; echo err >&2; exit 3", endless).CombinedOutput()
		require.EqualError(t, err, "exit status 3")
		require.Equal(t, "out\nerr\nnodelet: command terminated with exit code 3\n", string(output))

		// A pod with a runtime class keeps CRI, so the client must still report a possible loss.
		n.awaitReady("classed-0")
		classed := n.cli("exec", "-i", "classed-0", "--", "sh", "-c", "exec cat >/dev/null")
		classed.Stdin = endless
		output, err = classed.CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(output), "tee FILE")

		output, err = n.cli("exec", "-i", "site-0", "--", "missing").CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(output), `"missing" is not in container`)
		pipes := filepath.Join(n.dir, "run", "exec", "*")
		countPipes := func() int { found, _ := filepath.Glob(pipes); return len(found) }
		require.Zero(t, countPipes())

		// An interrupted command is killed with its pipeline, and never sees an end of input.
		running := func(command string) bool { // ps shows a zombie in brackets
			return strings.Contains(string(n.stdout("exec", "site-0", "--", "ps")), " "+command+"\n")
		}
		for cause, interrupt := range map[string]func(*os.Process){
			"a lost client":    func(p *os.Process) { require.NoError(t, p.Kill()) },
			"a stopped client": func(p *os.Process) { require.NoError(t, p.Signal(syscall.SIGTERM)) },
			"a lost agent": func(*os.Process) {
				n.kill()
				require.Equal(t, 1, countPipes())
				n.start()
				n.awaitReady("site-0")
			},
		} {
			open, writer, err := os.Pipe()
			require.NoError(t, err)
			fmt.Fprint(writer, cause)
			interrupted := command("cat | { cat >/dev/shm/file; echo , ended >>/dev/shm/file; }", open)
			require.NoError(t, interrupted.Start())
			n.eventually("the first half arrives", func() bool { return uploaded() == cause })
			require.True(t, running("cat"))
			interrupt(interrupted.Process)
			require.Error(t, interrupted.Wait(), cause)
			n.eventually(cause+" ends the command", func() bool { return !running("cat") && countPipes() == 0 })
			require.Equal(t, cause, uploaded())
			require.NoError(t, errors.Join(writer.Close(), open.Close()))
		}

		// A command whose reader has left would keep its locks. Its unread input hides the end of the connection.
		unread := command("yes unread", endless)
		reader, err := unread.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, unread.Start())
		_, err = io.CopyN(io.Discard, reader, dumpBytes)
		require.NoError(t, errors.Join(err, reader.Close()))
		require.Error(t, unread.Wait())
		n.eventually("the command ends", func() bool { return !running("yes unread") && countPipes() == 0 })
	})
}
