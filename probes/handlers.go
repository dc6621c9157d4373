package probes

import (
	"context"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/reach"
)

// maxBodyBytes is how much of an answer or of an output is read.
const maxBodyBytes = 10 << 10

// newHandler makes what asks the container, once for all turns.
func (m *Manager) newHandler(t *pod.ProbeTarget, timeout time.Duration) (handler, error) {
	probe := t.Probe()
	switch {
	case probe.Exec != nil:
		return &command{
			execer: m.o.Execer, containerID: t.ContainerID, command: reach.Command(probe.Exec.Command, t.Container.Env), timeout: timeout,
		}, nil
	case probe.HTTPGet != nil:
		return newRequest(t, probe.HTTPGet, m.o.UserAgent, timeout)
	case probe.TCPSocket != nil:
		address, err := reach.Address(t.Container, t.IP, probe.TCPSocket.Host, probe.TCPSocket.Port)
		return &connect{address: address, timeout: timeout}, err
	case probe.GRPC != nil:
		address, err := reach.Address(t.Container, t.IP, "", intstr.FromInt32(probe.GRPC.Port))
		service := ""
		if probe.GRPC.Service != nil {
			service = *probe.GRPC.Service
		}
		return &check{address: address, service: service, userAgent: m.o.UserAgent, timeout: timeout}, err
	}
	return nil, pod.Errorf(pod.ClassInvalid, "", "the probe has no handler: give one of exec, httpGet, tcpSocket and grpc")
}

// connect is a TCP probe.
type connect struct {
	address string
	timeout time.Duration
}

func (c *connect) ask(ctx context.Context) (r Result, said string, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	conn, err := reach.Dialer().DialContext(ctx, "tcp", c.address)
	if err != nil {
		return failure(ctx, err), err.Error(), nil
	}
	// It was open, which is all that was asked.
	_ = conn.Close()
	return Success, "", nil
}

// command is an exec probe.
type command struct {
	execer      Execer
	containerID string
	command     []string
	timeout     time.Duration
}

func (c *command) ask(ctx context.Context) (r Result, said string, err error) {
	output, code, err := c.execer.ExecSync(ctx, c.containerID, c.command, c.timeout, maxBodyBytes)
	switch {
	case pod.ClassOf(err) == pod.ClassDeadline:
		return Timeout, fmt.Sprintf("command timed out: %q timed out after %v", strings.Join(c.command, " "), c.timeout), nil
	case err != nil:
		return None, "", err
	case code != 0:
		return Failure, output, nil
	}
	return Success, output, nil
}
