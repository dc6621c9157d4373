package probes

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/reach"
)

// maxBodyBytes limits how much of a response or of a command's output is read.
const maxBodyBytes = 10 << 10

// newProber returns the prober for a target. It is reused for every run.
func (m *Manager) newProber(t *ProbeTarget, timeout time.Duration) (prober, error) {
	probe := t.Probe()
	switch {
	case probe.Exec != nil:
		return &execProber{
			execer: m.opts.Execer, containerID: t.ContainerID, command: reach.Command(probe.Exec.Command, t.Container.Env), timeout: timeout,
		}, nil
	case probe.HTTPGet != nil:
		return newHTTPProber(t, probe.HTTPGet, m.opts.UserAgent, timeout)
	case probe.TCPSocket != nil:
		address, err := reach.Address(t.Container, t.IP, probe.TCPSocket.Host, probe.TCPSocket.Port)
		return &tcpProber{address: address, timeout: timeout}, err
	case probe.GRPC != nil:
		address, err := reach.Address(t.Container, t.IP, "", intstr.FromInt32(probe.GRPC.Port))
		service := ptr.Deref(probe.GRPC.Service, "")
		return &grpcProber{address: address, service: service, userAgent: m.opts.UserAgent, timeout: timeout}, err
	}
	return nil, pod.Errorf(pod.ClassInvalid, "", "the probe has no handler: set one of exec, httpGet, tcpSocket and grpc")
}

// tcpProber succeeds if it can open a connection. Kubernetes' pkg/probe/tcp takes no context, so Manager.Stop would
// have to wait for a hanging dial.
type tcpProber struct {
	address string
	timeout time.Duration
}

func (p *tcpProber) probe(ctx context.Context) (r Result, output string, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	conn, err := reach.Dialer().DialContext(ctx, "tcp", p.address)
	if err != nil {
		return failureResult(ctx, err), err.Error(), nil
	}
	// A failure to close does not fail the probe.
	_ = conn.Close()
	return Success, "", nil
}

// execProber runs a command in the container.
type execProber struct {
	execer      Execer
	containerID string
	command     []string
	timeout     time.Duration
}

func (p *execProber) probe(ctx context.Context) (r Result, output string, err error) {
	output, code, err := p.execer.ExecSync(ctx, p.containerID, p.command, p.timeout, maxBodyBytes)
	switch {
	case pod.ClassOf(err) == pod.ClassDeadline, pod.ClassOf(err) == pod.ClassUnknown && errors.Is(err, context.DeadlineExceeded):
		return Timeout, fmt.Sprintf("command timed out: %q timed out after %v", strings.Join(p.command, " "), p.timeout), nil
	case err != nil:
		return None, "", err
	case code != 0:
		return Failure, output, nil
	}
	return Success, output, nil
}
