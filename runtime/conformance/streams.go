package conformance

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	clientexec "k8s.io/client-go/util/exec"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// executors returns one executor per streaming protocol. Each executor gets a new URL, because URLs are single-use.
func (s *suite) executors(newURL func() string) map[string]remotecommand.Executor {
	s.Helper()
	cfg := &rest.Config{Host: "http://127.0.0.1"}
	streamURL, err := url.Parse(newURL())
	require.NoError(s, err)
	overSPDY, err := remotecommand.NewSPDYExecutor(cfg, http.MethodPost, streamURL)
	require.NoError(s, err)
	overWebSocket, err := remotecommand.NewWebSocketExecutorForProtocols(cfg, http.MethodGet, newURL(), "v4.channel.k8s.io")
	require.NoError(s, err)
	return map[string]remotecommand.Executor{"SPDY": overSPDY, "WebSocket": overWebSocket}
}

func (s *suite) execURL(r *runtimeapi.ExecRequest) func() string {
	return func() string {
		s.Helper()
		resp, err := s.Exec(s.ctx, r)
		require.NoError(s, err)
		return resp.GetUrl()
	}
}

func (s *suite) attachURL(r *runtimeapi.AttachRequest) func() string {
	return func() string {
		s.Helper()
		resp, err := s.Attach(s.ctx, r)
		require.NoError(s, err)
		return resp.GetUrl()
	}
}

// session is a streaming client that runs in the background.
type session struct {
	stdin          *io.PipeWriter
	stdout, stderr syncBuffer
	disconnect     context.CancelFunc
	done           chan error
}

// stream runs a session to completion. It opens all three streams, because the runtime waits for each requested stream.
func (s *suite) stream(e remotecommand.Executor, in string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
	defer cancel()
	var out, errs bytes.Buffer
	err = e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: strings.NewReader(in), Stdout: &out, Stderr: &errs})
	return out.String(), errs.String(), err
}

// connect starts a session in the background. A TTY session has no stderr.
func (s *suite) connect(e remotecommand.Executor, tty bool, sizes remotecommand.TerminalSizeQueue) *session {
	ctx, cancel := context.WithCancel(s.ctx)
	in, stdin := io.Pipe()
	t := &session{stdin: stdin, disconnect: cancel, done: make(chan error, 1)}
	o := remotecommand.StreamOptions{Stdin: in, Stdout: &t.stdout, Stderr: &t.stderr, Tty: tty, TerminalSizeQueue: sizes}
	if tty {
		o.Stderr = nil
	}
	go func() { t.done <- e.StreamWithContext(ctx, o) }()
	s.Cleanup(func() {
		cancel()
		_ = stdin.Close()
	})
	return t
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex // guards b
	b  bytes.Buffer
}

// Write implements io.Writer.
func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

// String returns the content so far.
func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func (s *suite) waitOutput(b *syncBuffer, text string) {
	s.Helper()
	s.eventually(func() bool { return strings.Contains(b.String(), text) }, "the client should receive %q", text)
}

// requireExit checks the exit code that a client received.
func (s *suite) requireExit(err error, code int) {
	s.Helper()
	if code == 0 {
		require.NoError(s, err)
		return
	}
	var exit clientexec.CodeExitError
	require.ErrorAs(s, err, &exit)
	require.Equal(s, code, exit.Code)
}

func execStreams(s *suite) {
	p := s.runPod("streams")
	id := s.run(p, "main", "sleep", "1000")
	newExecutors := func(command ...string) map[string]remotecommand.Executor {
		return s.executors(s.execURL(&runtimeapi.ExecRequest{ContainerId: id, Cmd: command, Stdin: true, Stdout: true, Stderr: true}))
	}
	for name, e := range newExecutors("sh", "-c", `read line; echo got $line; echo oops >&2; exit 5`) {
		stdout, stderr, err := s.stream(e, "hello\n")
		s.requireExit(err, 5)
		require.Equal(s, "got hello\n", stdout, name)
		require.Equal(s, "oops\n", stderr, name)
	}
	for _, e := range newExecutors("true") {
		_, _, err := s.stream(e, "")
		s.requireExit(err, 0)
	}
	for name, e := range newExecutors("sh") {
		stdout, _, err := s.stream(e, "echo one; false || echo two\nexit 4\necho three\n")
		s.requireExit(err, 4)
		require.Equal(s, "one\ntwo\n", stdout, name)
	}
	for name, e := range newExecutors("/no/such/program") {
		_, _, err := s.stream(e, "")
		require.ErrorContains(s, err, "/no/such/program", name)
		var exit clientexec.CodeExitError
		require.NotErrorAs(s, err, &exit, "a command that cannot start has no exit code")
	}
	// Only SPDY can signal EOF on stdin.
	long := strings.Repeat("0123456789abcde\n", 20_000)
	stdout, _, err := s.stream(newExecutors("cat")["SPDY"], long)
	require.NoError(s, err)
	require.Len(s, stdout, len(long))
	require.Equal(s, long, stdout)
}

// sizeQueue is a queue of terminal resize events.
type sizeQueue chan remotecommand.TerminalSize

// Next implements remotecommand.TerminalSizeQueue.
func (q sizeQueue) Next() *remotecommand.TerminalSize {
	size, ok := <-q
	if !ok {
		return nil
	}
	return &size
}

func terminals(s *suite) {
	p := s.runPod("terminals")
	id := s.run(p, "main", "sleep", "1000")
	for name, e := range s.executors(s.execURL(&runtimeapi.ExecRequest{
		ContainerId: id, Cmd: []string{"sh", "-c", "while read line; do stty size; done; exit 6"}, Stdin: true, Stdout: true, Tty: true,
	})) {
		sizes := make(sizeQueue, 1)
		t := s.connect(e, true, sizes)
		for _, size := range []remotecommand.TerminalSize{{Width: 100, Height: 40}, {Width: 80, Height: 25}} {
			sizes <- size
			want := "40 100\r\n"
			if size.Width == 80 {
				want = "25 80\r\n"
			}
			s.eventually(func() bool {
				_, err := io.WriteString(t.stdin, "how big?\r")
				require.NoError(s, err)
				return strings.Contains(t.stdout.String(), want)
			}, "%s: the size should become %q", name, want)
		}
		require.Contains(s, t.stdout.String(), "how big?\r\n", "the terminal echoes input")
		_, err := io.WriteString(t.stdin, "\x04")
		require.NoError(s, err)
		s.requireExit(<-t.done, 6)
		close(sizes)
	}
	got, err := s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: []string{"stty", "size"}, Timeout: 60})
	require.NoError(s, err)
	require.EqualValues(s, 1, got.GetExitCode(), "stty fails without a terminal")
}

// execTermination checks that an exec process is killed with its container, and that a client disconnect only closes its
// stdin.
func execTermination(s *suite) {
	p := s.runPod("exec-ends")
	id := s.run(p, "main", "sleep", "1000")
	fileExists := func(file string) func() bool {
		return func() bool {
			got, err := s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: []string{"test", "-e", file}, Timeout: 60})
			require.NoError(s, err)
			return got.GetExitCode() == 0
		}
	}
	newExecutors := func(command string) map[string]remotecommand.Executor {
		return s.executors(s.execURL(&runtimeapi.ExecRequest{
			ContainerId: id, Cmd: []string{"sh", "-c", command}, Stdin: true, Stdout: true,
			Stderr: true,
		}))
	}
	for name, e := range newExecutors("echo here; cat; touch /tmp/ended") {
		if name == "WebSocket" && s.Flavor == Containerd24 {
			continue // covered by execKilled
		}
		t := s.connect(e, false, nil)
		s.waitOutput(&t.stdout, "here\n")
		t.disconnect()
		require.ErrorIs(s, <-t.done, context.Canceled)
		s.eventually(fileExists("/tmp/ended"), "%s: a disconnect should close stdin", name)
		_, err := s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: []string{"rm", "/tmp/ended"}, Timeout: 60})
		require.NoError(s, err)
	}
	if s.Flavor == Containerd24 {
		s.execKilled(id, newExecutors("echo here; while true; do echo x >> /tmp/ticks; sleep 0.1; done")["WebSocket"])
	}
	for name, e := range newExecutors("echo here; while test ! -e /tmp/go; do sleep 0.1; done; touch /tmp/after; sleep 1000") {
		if name == "WebSocket" && s.Flavor == Containerd24 {
			continue
		}
		t := s.connect(e, false, nil)
		s.waitOutput(&t.stdout, "here\n")
		t.disconnect()
		require.ErrorIs(s, <-t.done, context.Canceled)
		_, err := s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: []string{"touch", "/tmp/go"}, Timeout: 60})
		require.NoError(s, err)
		s.eventually(fileExists("/tmp/after"), "%s: the process should survive a disconnect", name)
		_, err = s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: []string{"rm", "/tmp/go", "/tmp/after"}, Timeout: 60})
		require.NoError(s, err)
	}
	var sessions []*session
	for _, e := range newExecutors("echo here; sleep 1000") {
		t := s.connect(e, false, nil)
		s.waitOutput(&t.stdout, "here\n")
		sessions = append(sessions, t)
	}
	require.NoError(s, s.stop(s.ctx, id, 0))
	for _, t := range sessions {
		s.requireExit(<-t.done, 137)
	}
}

// execKilled checks that containerd 2.4 kills an exec process when it detects a client disconnect, as it does over
// WebSocket.
func (s *suite) execKilled(id string, e remotecommand.Executor) {
	s.Helper()
	t := s.connect(e, false, nil)
	s.waitOutput(&t.stdout, "here\n")
	t.disconnect()
	require.ErrorIs(s, <-t.done, context.Canceled)
	ticks := func() string {
		got, err := s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: []string{"cat", "/tmp/ticks"}, Timeout: 60})
		require.NoError(s, err)
		return string(got.GetStdout())
	}
	s.eventually(func() bool {
		before := ticks()
		time.Sleep(time.Second) // ten iterations of the script
		return before == ticks()
	}, "the process should stop writing")
}

func attachStreams(s *suite) {
	p := s.runPod("attach")
	config := s.containerConfig("main", "sh", "-c", `echo before; while read line; do echo got $line; echo warning >&2; done; exit 3`)
	config.Stdin = true
	id := s.create(p, config)
	require.NoError(s, s.tryStart(id))
	s.waitLog(p, "main", "before")
	var sessions []*session
	for _, e := range s.executors(s.attachURL(&runtimeapi.AttachRequest{ContainerId: id, Stdin: true, Stdout: true, Stderr: true})) {
		t := s.connect(e, false, nil)
		sessions = append(sessions, t)
		s.eventually(func() bool {
			_, err := io.WriteString(t.stdin, "hello\n")
			require.NoError(s, err)
			return strings.Contains(t.stdout.String(), "got hello\n") && strings.Contains(t.stderr.String(), "warning\n")
		}, "the container should respond to stdin")
	}
	_, err := io.WriteString(sessions[0].stdin, "both\n")
	require.NoError(s, err)
	for _, t := range sessions {
		s.waitOutput(&t.stdout, "got both\n")
		require.NotContains(s, t.stdout.String(), "before", "attach does not replay earlier output")
	}
	s.waitLog(p, "main", "got both")
	sessions[0].disconnect()
	require.ErrorIs(s, <-sessions[0].done, context.Canceled)
	_, err = io.WriteString(sessions[1].stdin, "still here\n")
	require.NoError(s, err)
	s.waitOutput(&sessions[1].stdout, "got still here\n")
	require.NoError(s, s.stop(s.ctx, id, 0))
	s.requireExit(<-sessions[1].done, 0)
}

// attachOnce checks that with StdinOnce, a container's stdin closes when the client closes the stdin stream.
func attachOnce(s *suite) {
	p := s.runPod("attach-once")
	for name, tty := range map[string]bool{"plain": false, "tty": true} {
		config := s.containerConfig(name, "sh", "-c", `while read line; do echo got $line; done; exit 3`)
		config.Stdin, config.StdinOnce, config.Tty = true, true, tty
		id := s.create(p, config)
		require.NoError(s, s.tryStart(id))
		t := s.connect(s.executors(s.attachURL(&runtimeapi.AttachRequest{
			ContainerId: id, Stdin: true, Stdout: true, Stderr: !tty,
			Tty: tty,
		}))["SPDY"], tty, nil)
		want := "got hello\n"
		if tty {
			want = "got hello\r\n"
		}
		_, err := io.WriteString(t.stdin, "hello\n")
		require.NoError(s, err)
		s.waitOutput(&t.stdout, want)
		if tty {
			require.NoError(s, s.stop(s.ctx, id, 0))
			s.requireExit(<-t.done, 0)
			continue
		}
		require.NoError(s, t.stdin.Close())
		require.Equal(s, int32(3), s.waitExited(id).GetExitCode())
		s.requireExit(<-t.done, 0)
	}
}

func streamsRefused(s *suite) {
	p := s.runPod("refused")
	exitedID := s.run(p, "exited", "true")
	s.waitExited(exitedID)
	runningID := s.run(p, "running", "sleep", "1000")
	for _, id := range []string{exitedID, s.create(p, s.containerConfig("created", "true"))} {
		_, err := s.Exec(s.ctx, &runtimeapi.ExecRequest{ContainerId: id, Cmd: []string{"true"}, Stdout: true})
		require.Equal(s, codes.Unknown, s.code(err), err)
		_, err = s.Attach(s.ctx, &runtimeapi.AttachRequest{ContainerId: id, Stdout: true})
		require.Equal(s, codes.Unknown, s.code(err), err)
	}
	_, err := s.Exec(s.ctx, &runtimeapi.ExecRequest{ContainerId: noSuchID, Cmd: []string{"true"}, Stdout: true})
	require.Equal(s, codes.NotFound, s.code(err), err)
	_, err = s.Attach(s.ctx, &runtimeapi.AttachRequest{ContainerId: noSuchID, Stdout: true})
	require.Equal(s, codes.NotFound, s.code(err), err)
	_, err = s.PortForward(s.ctx, &runtimeapi.PortForwardRequest{PodSandboxId: noSuchID})
	require.Equal(s, codes.NotFound, s.code(err), err)
	_, err = s.Exec(s.ctx, &runtimeapi.ExecRequest{ContainerId: runningID, Cmd: []string{"true"}})
	require.Equal(s, codes.InvalidArgument, s.code(err), err)
	_, err = s.Attach(s.ctx, &runtimeapi.AttachRequest{ContainerId: runningID, Stdout: true, Stderr: true, Tty: true})
	require.Equal(s, codes.InvalidArgument, s.code(err), err)

	resp, err := s.Exec(s.ctx, &runtimeapi.ExecRequest{ContainerId: runningID, Cmd: []string{"true"}, Stdout: true})
	require.NoError(s, err)
	streamURL, err := url.Parse(resp.GetUrl())
	require.NoError(s, err)
	require.Equal(s, "127.0.0.1", streamURL.Hostname())
	for _, want := range []int{0, http.StatusNotFound} {
		e, err := remotecommand.NewSPDYExecutor(&rest.Config{Host: streamURL.Host}, http.MethodPost, streamURL)
		require.NoError(s, err)
		ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
		err = e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: io.Discard})
		cancel()
		require.Equal(s, want == 0, err == nil, "a streaming URL is single-use: %v", err)
	}
	_, err = s.StopPodSandbox(s.ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: p.id})
	require.NoError(s, err)
	_, err = s.PortForward(s.ctx, &runtimeapi.PortForwardRequest{PodSandboxId: p.id})
	require.Equal(s, codes.Unknown, s.code(err), err)
}
