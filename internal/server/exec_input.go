package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	"k8s.io/utils/exec"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// streamIdleTimeout is containerd's default.
const streamIdleTimeout = 4 * time.Hour

// Process runs a command, and returns its exit code.
type Process func(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer) (int, error)

// serve speaks the protocols of the runtime's streaming server, with the same library.
func (p Process) serve(w http.ResponseWriter, r *http.Request, q agentapi.StreamRequest) {
	// kubectl tries this version first, and then SPDY. The library lacks it, and would log each refusal as an error.
	if r.Header.Get("Sec-WebSocket-Protocol") == remotecommand.StreamProtocolV5Name {
		http.Error(w, "cannot exec: use SPDY, or an earlier version of the WebSocket protocol", http.StatusForbidden)
		return
	}
	w.Header().Set(agentapi.WholeInputHeader, "true")
	remotecommand.ServeExec(w, r, p, "", "", "", nil, &remotecommand.Options{Stdin: true, Stdout: q.Stdout, Stderr: q.Stderr},
		streamIdleTimeout, remotecommand.DefaultStreamCreationTimeout, remotecommand.SupportedStreamingProtocols)
}

// ExecInContainer implements remotecommand.Executor.
func (p Process) ExecInContainer(
	ctx context.Context, _, _, _ string, _ []string, stdin io.Reader, stdout, stderr io.WriteCloser, _ bool,
	_ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	code, err := p(ctx, stdin, cmp.Or[io.Writer](stdout, io.Discard), cmp.Or[io.Writer](stderr, io.Discard)) // nil if not requested
	if err == nil && code != 0 {
		return exec.CodeExitError{Err: fmt.Errorf("exit code %d", code), Code: code}
	}
	return err
}
