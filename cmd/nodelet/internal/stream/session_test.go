package stream

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	clientexec "k8s.io/client-go/util/exec"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	"k8s.io/utils/exec"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// runtimeIdleTimeout is containerd's default.
const runtimeIdleTimeout = 4 * time.Hour

// process is the command of an exec.
type process func(stdin io.Reader, stdout, stderr io.WriteCloser) error

// ExecInContainer implements remotecommand.Executor.
func (p process) ExecInContainer(
	_ context.Context, _, _, _ string, _ []string, in io.Reader, out, errs io.WriteCloser, _ bool, _ <-chan remotecommand.TerminalSize,
	_ time.Duration,
) error {
	return p(in, out, errs)
}

// fakeRuntime serves one exec with containerd's streaming library, on a connection in memory.
type fakeRuntime struct {
	net.Conn

	accepted chan net.Conn
	// received counts the bytes that the client has sent.
	received atomic.Int64
	// isAgent makes it answer as an agent that runs the command itself.
	isAgent bool
}

func (r *fakeRuntime) Read(p []byte) (int, error) {
	n, err := r.Conn.Read(p)
	r.received.Add(int64(n))
	return n, err
}

type runtimeListener struct{ *fakeRuntime }

func (l runtimeListener) Addr() net.Addr { return l.LocalAddr() }
func (l runtimeListener) Close() error   { return nil }

func (l runtimeListener) Accept() (net.Conn, error) {
	if conn, isOpen := <-l.accepted; isOpen {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (r *fakeRuntime) exec(t *testing.T, s Session, p process) error {
	t.Helper()
	var client net.Conn
	client, r.Conn = net.Pipe()
	defer func() { _ = client.Close() }()
	r.accepted = make(chan net.Conn, 1)
	r.accepted <- r
	close(r.accepted)
	go func() {
		_ = http.Serve(runtimeListener{r}, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if r.isAgent {
				w.Header().Set(agentapi.WholeInputHeader, "true")
			}
			options := &remotecommand.Options{Stdin: s.Stdin != nil, Stdout: true, Stderr: true}
			remotecommand.ServeExec(w, req, p, "", "", "", nil, options, runtimeIdleTimeout, time.Minute, []string{"v4.channel.k8s.io"})
		}))
	}()
	s.Agent = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return client, nil }}
	if s.Stdout == nil {
		s.Stdout = io.Discard
	}
	if s.Stderr == nil {
		s.Stderr = io.Discard
	}
	return s.Exec(t.Context(), &corev1.Pod{Name: "db"}, "main", []string{"dump"})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// On a real connection, any frame from the client can discard the output that is queued for a slow reader.
func TestNothingIsSentWhileOutputIsArriving(t *testing.T) {
	for name, c := range map[string]struct {
		writeTakes, pause time.Duration
		isStderr          bool
	}{
		"slow reader":           {writeTakes: time.Second},
		"stalled reader":        {writeTakes: 3 * idlePingDelay},
		"stalled stderr":        {writeTakes: 3 * idlePingDelay, isStderr: true},
		"slow command":          {pause: idlePingDelay - time.Second},
		"slow reader and pause": {writeTakes: idlePingDelay * 3 / 4, pause: idlePingDelay * 3 / 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var r fakeRuntime
				written := make(chan struct{})
				reader := writerFunc(func(p []byte) (int, error) {
					time.Sleep(c.writeTakes)
					written <- struct{}{}
					return len(p), nil
				})
				var sent int64
				require.NoError(t, r.exec(t, Session{Stdout: reader, Stderr: reader}, func(_ io.Reader, out, errs io.WriteCloser) error {
					if c.isStderr {
						out = errs
					}
					synctest.Wait()
					before := r.received.Load()
					for range 100 {
						fmt.Fprint(out, "row")
						<-written
						time.Sleep(c.pause)
					}
					sent = r.received.Load() - before
					return nil
				}))
				require.Zero(t, sent)
			})
		})
	}
}

func TestSilentCommandOutlastsTheIdleTimeout(t *testing.T) {
	for _, closesOutput := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			require.NoError(t, new(fakeRuntime).exec(t, Session{}, func(_ io.Reader, out, errs io.WriteCloser) error {
				fmt.Fprint(out, "started")
				if closesOutput {
					_, _ = out.Close(), errs.Close()
				}
				time.Sleep(2 * runtimeIdleTimeout)
				return nil
			}))
		})
	}
}

func TestLostConnectionFails(t *testing.T) {
	var r fakeRuntime
	require.ErrorIs(t, r.exec(t, Session{}, func(io.Reader, io.WriteCloser, io.WriteCloser) error { return r.Close() }), ErrLost)
}

// pipeWith returns a pipe that has a text, and is still open unless it has ended.
func pipeWith(t *testing.T, text string, hasEnded bool) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = w.Close(), r.Close() })
	_, err = w.WriteString(text)
	require.NoError(t, err)
	if hasEnded {
		require.NoError(t, w.Close())
	}
	return r
}

func openFile(t *testing.T, path string, flag int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, flag|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func fileWith(t *testing.T, text string) *os.File {
	t.Helper()
	path := filepath.Join(t.TempDir(), "input")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return openFile(t, path, os.O_RDONLY)
}

// terminalWith returns a terminal on which a text has been typed.
func terminalWith(t *testing.T, text string) *os.File {
	t.Helper()
	master := openFile(t, "/dev/ptmx", os.O_RDWR)
	require.NoError(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal := openFile(t, fmt.Sprint("/dev/pts/", number), os.O_RDWR)
	_, err = master.WriteString(text)
	require.NoError(t, err)
	return terminal
}

func TestCommandFailsOnlyIfItsInputWasCutOff(t *testing.T) {
	large := strings.Repeat("row\n", 100_000) + "end\n"
	for name, c := range map[string]struct {
		stdin io.Reader
		reads string // before the command exits
		want  error
	}{
		"open pipe with one byte":        {pipeWith(t, "x", false), "x", ErrInputCutOff},
		"open pipe that is not read":     {pipeWith(t, "x", false), "", ErrInputCutOff},
		"open pipe that sent nothing":    {pipeWith(t, "", false), "", nil},
		"complete pipe":                  {pipeWith(t, "a\nb\n", true), "a\nb\n", nil},
		"complete pipe, partly read":     {pipeWith(t, "a\nb\n", true), "a\n", nil},
		"complete file that is not read": {fileWith(t, "a\n"), "", nil},
		"large file, read to its end":    {fileWith(t, large), large, nil},
		"null device of cron":            {openFile(t, os.DevNull, os.O_RDONLY), "", nil},
		"unreadable input of nohup":      {openFile(t, os.DevNull, os.O_WRONLY), "", nil},
		"terminal without -t":            {terminalWith(t, "quit\n"), "quit\n", nil},
	} {
		t.Run(name, func(t *testing.T) {
			var got bytes.Buffer
			err := new(fakeRuntime).exec(t, Session{Stdin: c.stdin}, func(in io.Reader, _, _ io.WriteCloser) error {
				_, err := io.CopyN(&got, in, int64(len(c.reads)))
				return err
			})
			require.Equal(t, c.want, err)
			require.Equal(t, c.reads, got.String())
		})
	}
}

func TestCommandOfTheAgentNeedNotReadItsInput(t *testing.T) {
	r := fakeRuntime{isAgent: true}
	require.NoError(t, r.exec(t, Session{Stdin: pipeWith(t, "x", false)}, func(io.Reader, io.WriteCloser, io.WriteCloser) error { return nil }))
}

func TestUnreadableInputFails(t *testing.T) {
	for want, stdin := range map[error]io.Reader{
		unix.EISDIR: openFile(t, t.TempDir(), os.O_RDONLY),
		unix.EIO:    io.MultiReader(strings.NewReader("half"), iotest.ErrReader(unix.EIO)),
	} {
		r := fakeRuntime{isAgent: true}
		require.ErrorIs(t, r.exec(t, Session{Stdin: stdin}, func(in io.Reader, _, _ io.WriteCloser) error {
			_, err := io.Copy(io.Discard, in)
			return err
		}), want)
	}
}

func TestExitCodeTakesPrecedenceOverCutOffInput(t *testing.T) {
	err := new(fakeRuntime).exec(t, Session{Stdin: pipeWith(t, "x", false)}, func(io.Reader, io.WriteCloser, io.WriteCloser) error {
		return exec.CodeExitError{Err: io.EOF, Code: 3}
	})
	var exit clientexec.CodeExitError
	require.ErrorAs(t, err, &exit)
	require.Equal(t, 3, exit.Code)
}

// containerd drops the input from the moment at which either output closes, however long the command continues.
func TestInputThatEndsAfterAnOutputIsCutOff(t *testing.T) {
	for _, closesStderr := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			stdin, producer := io.Pipe()
			require.ErrorIs(t, new(fakeRuntime).exec(t, Session{Stdin: stdin}, func(in io.Reader, out, errs io.WriteCloser) error {
				if closesStderr {
					out = errs
				}
				_ = out.Close()
				synctest.Wait()
				fmt.Fprint(producer, "late")
				_ = producer.Close()
				_, err := io.Copy(io.Discard, in)
				return err
			}), ErrInputCutOff)
		})
	}
}

// A command may exit before the client reads again, so the end of the input must be known before its last bytes are sent.
func TestEndOfInputIsFoundBeforeItsLastBytesAreSent(t *testing.T) {
	for size, sentFirst := range map[int]int{10: 0, pipeBytes + 10: pipeBytes + 10} {
		var outputClosed atomic.Bool
		input := &trackedInput{r: fileWith(t, strings.Repeat("x", size)), outputClosed: &outputClosed}
		r := input.start()
		for sent := 0; sent < sentFirst; {
			n, _ := r.Read(make([]byte, 1000))
			require.Positive(t, n)
			sent += n
		}
		outputClosed.Store(true)
		rest, err := io.ReadAll(r)
		require.NoError(t, err)
		require.Len(t, rest, size-sentFirst)
		require.False(t, input.wasCutOff(), size)
	}
}
