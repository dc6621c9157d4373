package podworkers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/reach"
	"nodelet.dev/nodelet/probes"
)

const (
	// hookUserAgent is the User-Agent of HTTP hooks. It has the kubelet's prefix because users filter logs by it.
	hookUserAgent = "kube-lifecycle/1.37"
	// reasonHTTPFallback is the event reason for a hook that fell back from HTTPS to HTTP.
	reasonHTTPFallback = "LifecycleHTTPFallback"

	// maxOutputBytes limits how much of a response or command output is read.
	maxOutputBytes = 10 << 10
	// noTimeout disables the timeout; only the context limits a hook.
	noTimeout = 365 * 24 * time.Hour
)

// HookRunner implements [Hooks].
type HookRunner struct {
	Execer probes.Execer
	// Event, if set, is called when an HTTPS hook falls back to HTTP because the server does not support TLS. It must be
	// safe for concurrent use.
	Event func(p *corev1.Pod, e Event)
}

// Run runs a hook, without retries, until it finishes or ctx is done. The hook's output may be sensitive, so it is logged
// and not returned.
func (r *HookRunner) Run(ctx context.Context, q HookRequest) error {
	h := q.Handler
	switch {
	case h.Exec != nil:
		return r.exec(ctx, q)
	case h.HTTPGet != nil:
		return r.get(ctx, q)
	case h.TCPSocket != nil:
		return runTCPHook(ctx, q)
	case h.Sleep != nil:
		return runSleepHook(ctx, time.Duration(h.Sleep.Seconds)*time.Second)
	}
	return pod.Errorf(pod.ClassInvalid, "", "cannot run the hook: it has no handler; set one of exec, httpGet, tcpSocket and sleep")
}

// exec runs a command verbatim; variable expansion is left to the container's shell.
func (r *HookRunner) exec(ctx context.Context, q HookRequest) error {
	command := q.Handler.Exec.Command
	output, code, err := r.Execer.ExecSync(ctx, q.ContainerID, command, noTimeout, maxOutputBytes)
	if err != nil {
		return pod.OperationError(pod.ClassOf(err), "", fmt.Sprintf("run %q", strings.Join(command, " ")), err)
	}
	klog.V(2).InfoS("Exec hook finished", "pod", klog.KObj(q.Pod), "container", q.Container.Name, "command", command,
		"exitCode", code, "output", output)
	if code != 0 {
		return pod.Errorf(pod.ClassUnknown, "", "command %q exited with %d", strings.Join(command, " "), code)
	}
	return nil
}

// get sends an HTTP request. Any response counts as success.
func (r *HookRunner) get(ctx context.Context, q HookRequest) error {
	request, err := reach.Request(q.Container, q.Address, q.Handler.HTTPGet, hookUserAgent)
	if err != nil {
		return err
	}
	err = sendHookRequest(ctx, request)
	if err != nil && isHTTPResponseError(err) {
		// The server responded in plain HTTP. Resend without the credentials that TLS would have protected.
		if r.Event != nil {
			r.Event(q.Pod, warningEvent(q.Container.Name, reasonHTTPFallback, "Request over HTTPS failed, sent again over HTTP: "+err.Error()))
		}
		request.URL.Scheme = "http"
		request.Header.Del("Authorization")
		err = sendHookRequest(ctx, request)
	}
	if err != nil {
		return hookError(ctx, err, "cannot get %s: %w", request.URL.Redacted(), unwrapURLError(err))
	}
	return nil
}

func sendHookRequest(ctx context.Context, request *http.Request) error {
	response, err := reach.Client().Do(request.WithContext(ctx))
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, io.LimitReader(response.Body, maxOutputBytes))
	return errors.Join(err, response.Body.Close())
}

// isHTTPResponseError reports whether a server responded to a TLS handshake in plain HTTP. net/http replaces the TLS
// record error in that case, so this matches the message.
func isHTTPResponseError(err error) bool {
	return strings.Contains(err.Error(), "server gave HTTP response to HTTPS client")
}

// unwrapURLError unwraps a url.Error.
func unwrapURLError(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// runTCPHook opens a TCP connection, and closes it.
func runTCPHook(ctx context.Context, q HookRequest) error {
	at, err := reach.Address(q.Container, q.Address, q.Handler.TCPSocket.Host, q.Handler.TCPSocket.Port)
	if err != nil {
		return err
	}
	conn, err := reach.Dialer().DialContext(ctx, "tcp", at)
	if err != nil {
		return hookError(ctx, err, "cannot connect: %w", err)
	}
	// The hook only requires that the connection opens.
	_ = conn.Close()
	return nil
}

func runSleepHook(ctx context.Context, d time.Duration) error {
	if !host.Sleep(ctx, d) {
		return pod.Errorf(pod.ClassCancelled, "", "cannot sleep for %v: %w", d, ctx.Err())
	}
	return nil
}

// hookError formats an error and classifies it as a cancellation or a hook failure.
func hookError(ctx context.Context, err error, format string, args ...any) error {
	class := pod.ClassUnknown
	if errors.Is(err, context.Canceled) || ctx.Err() != nil {
		class = pod.ClassCancelled
	}
	return pod.Errorf(class, "", format, args...)
}
