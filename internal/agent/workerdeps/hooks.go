package workerdeps

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/reach"
	"nodelet.dev/nodelet/podworkers"
)

const (
	// UserAgent is what HTTP hooks say they are; it begins like the kubelet's, since
	// people filter logs by it.
	HookUserAgent = "kube-lifecycle/1.37"
	// ReasonFallback is the reason of the event of a hook that went without TLS.
	ReasonFallback = "LifecycleHTTPFallback"

	// maxOutputBytes is how much of an answer or of an output is read.
	maxOutputBytes = 10 << 10
	// unlimited stands for no timeout: a hook ends with its context.
	unlimited = 365 * 24 * time.Hour
)

// Execer runs commands in containers.
type Execer interface {
	// ExecSync runs a command and waits until it has ended, at most the timeout, or
	// until ctx ends; then nothing of it is left. The output is cut at limit bytes.
	ExecSync(
		ctx context.Context, containerID string, command []string, timeout time.Duration, limit int,
	) (output string, exitCode int, err error)
}

// Hooks runs hooks. It holds nothing between them.
type Hooks struct {
	Execer Execer
	// FellBack is told of each hook that asked for TLS and went without, since the
	// server does not speak it. It must be safe for concurrent use.
	FellBack func(r podworkers.HookRequest, message string)
}

// Run runs a hook and waits until it has ended or ctx does. Nothing is tried
// twice. What the hook said is logged and not returned: it may hold what is
// nobody's business.
func (r *Hooks) Run(ctx context.Context, q podworkers.HookRequest) error {
	h := q.Handler
	switch {
	case h.Exec != nil:
		return r.exec(ctx, q)
	case h.HTTPGet != nil:
		return r.get(ctx, q)
	case h.TCPSocket != nil:
		return connect(ctx, q)
	case h.Sleep != nil:
		return sleep(ctx, time.Duration(h.Sleep.Seconds)*time.Second)
	}
	return pod.Errorf(pod.ClassInvalid, "", "cannot run the hook: it has no handler, give one of exec, httpGet, tcpSocket and sleep")
}

// exec runs a command, as it is written: variables are the container's shell's
// business.
func (r *Hooks) exec(ctx context.Context, q podworkers.HookRequest) error {
	command := q.Handler.Exec.Command
	output, code, err := r.Execer.ExecSync(ctx, q.ContainerID, command, unlimited, maxOutputBytes)
	if err != nil {
		return pod.Errorf(pod.ClassOf(err), "", "cannot run %q: %w", strings.Join(command, " "), err)
	}
	klog.V(2).InfoS("A hook ended", "pod", klog.KObj(q.Pod), "container", q.Container.Name, "command", command,
		"exitCode", code, "output", output)
	if code != 0 {
		return pod.Errorf(pod.ClassUnknown, "", "command %q exited with %d", strings.Join(command, " "), code)
	}
	return nil
}

// get sends an HTTP request. Any answer will do.
func (r *Hooks) get(ctx context.Context, q podworkers.HookRequest) error {
	request, err := reach.Request(q.Container, q.Address, q.Handler.HTTPGet, HookUserAgent)
	if err != nil {
		return err
	}
	err = send(ctx, request)
	if err != nil && speaksPlain(err) {
		// To a server that says so itself, but without what TLS was to protect.
		r.FellBack(q, "Request over HTTPS failed, sent again over HTTP: "+err.Error())
		request.URL.Scheme = "http"
		request.Header.Del("Authorization")
		err = send(ctx, request)
	}
	if err != nil {
		return failed(ctx, err, "cannot get %s: %w", request.URL.Redacted(), cause(err))
	}
	return nil
}

func send(ctx context.Context, request *http.Request) error {
	response, err := reach.Client().Do(request.WithContext(ctx))
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, io.LimitReader(response.Body, maxOutputBytes))
	return errors.Join(err, response.Body.Close())
}

// speaksPlain reports whether a server answered a TLS handshake without TLS. The
// standard library has an unexported error for that since a TLS record is at
// fault, so its text is what there is to go by.
func speaksPlain(err error) bool {
	return strings.Contains(err.Error(), "server gave HTTP response to HTTPS client")
}

// cause takes the library's words around an error off.
func cause(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// connect opens a TCP connection, and closes it.
func connect(ctx context.Context, q podworkers.HookRequest) error {
	at, err := reach.Address(q.Container, q.Address, q.Handler.TCPSocket.Host, q.Handler.TCPSocket.Port)
	if err != nil {
		return err
	}
	conn, err := reach.Dialer().DialContext(ctx, "tcp", at)
	if err != nil {
		return failed(ctx, err, "cannot connect: %w", err)
	}
	// It was open, which is all that was asked.
	_ = conn.Close()
	return nil
}

// sleep waits.
func sleep(ctx context.Context, d time.Duration) error {
	if !host.Sleep(ctx, d) {
		return pod.Errorf(pod.ClassCancelled, "", "cannot sleep for %v: %w", d, ctx.Err())
	}
	return nil
}

// failed gives an error its class: given up, or the hook's own.
func failed(ctx context.Context, err error, format string, args ...any) error {
	class := pod.ClassUnknown
	if errors.Is(err, context.Canceled) || ctx.Err() != nil {
		class = pod.ClassCancelled
	}
	return pod.Errorf(class, "", format, args...)
}
