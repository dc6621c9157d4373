package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/klog/v2"
	"k8s.io/streaming/pkg/httpstream"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/network/services"
)

// Port is a port to forward.
type Port struct {
	// Local is 0 for any free port, and nil for the number of the remote port.
	Local  *uint16
	Remote intstr.IntOrString
}

// ParsePort reads [LOCAL:]REMOTE, where LOCAL may be empty and REMOTE may be a name.
func ParsePort(text string) (p Port, err error) {
	local, remote, both := strings.Cut(text, ":")
	if !both {
		remote = text
	} else if n, err := strconv.ParseUint("0"+local, 10, 16); err == nil {
		p.Local = new(uint16(n))
	} else {
		return p, fmt.Errorf("invalid port %q: the local port must be a number up to 65535", text)
	}
	if n, err := strconv.ParseUint(remote, 10, 16); err == nil && n > 0 {
		p.Remote = intstr.FromInt32(int32(n))
	} else if strings.Trim(remote, "0123456789") != "" && len(validation.IsDNS1123Label(remote)) == 0 {
		p.Remote = intstr.FromString(remote)
	} else {
		return p, fmt.Errorf("invalid port %q: the remote port must be a name or a number from 1 to 65535", text)
	}
	return p, nil
}

// resolve returns the local and the pod's port number. If svc is set, the remote port is one of that Service.
func (p Port) resolve(pod *corev1.Pod, svc *corev1.Service) (local, remote int32, err error) {
	target := p.Remote
	if svc != nil {
		i := slices.IndexFunc(svc.Spec.Ports, func(s corev1.ServicePort) bool {
			return s.Protocol == corev1.ProtocolTCP && (target == intstr.FromInt32(s.Port) || target == intstr.FromString(s.Name))
		})
		if i < 0 {
			return 0, 0, fmt.Errorf("service/%s has no TCP port %s; see nodelet services", svc.Name, target.String())
		}
		local, target = svc.Spec.Ports[i].Port, svc.Spec.Ports[i].TargetPort
	}
	remote = int32(services.TargetPort(pod, &corev1.ServicePort{Protocol: corev1.ProtocolTCP, TargetPort: target}))
	if remote == 0 {
		return 0, 0, fmt.Errorf("pod %s has no TCP port named %q", pod.Name, target.String())
	}
	if p.Local != nil {
		local = int32(*p.Local)
	} else if svc == nil {
		local = remote
	}
	return local, remote, nil
}

// Forwarder forwards local ports to a pod.
type Forwarder struct {
	// Agent dials the agent's socket.
	Agent *http.Transport
	// Addresses are IP addresses or "localhost".
	Addresses      []string
	Ports          []Port
	Stdout, Stderr io.Writer
	// StderrWidth is the width of the terminal behind Stderr, or 0.
	StderrWidth int
}

// ErrSandboxGone means that the pod's sandbox was stopped or removed, so that no further connection can succeed.
var ErrSandboxGone = errors.New("the pod sandbox is gone")

// Run forwards until ctx is canceled or the pod becomes unreachable. A failure of one connection is only a warning. If
// svc is set, the remote ports are those of that Service.
func (f Forwarder) Run(ctx context.Context, pod *corev1.Pod, svc *corev1.Service) error {
	specs := make([]string, len(f.Ports))
	for i, p := range f.Ports {
		local, remote, err := p.resolve(pod, svc)
		if err == nil {
			err = f.checkPortFree(ctx, local)
		}
		if err != nil {
			return err
		}
		specs[i] = fmt.Sprintf("%d:%d", local, remote)
	}
	u, err := newUpgrader(f.Agent, true)
	if err != nil {
		return err
	}
	var sandboxGone atomic.Bool
	u.onForwardError = func(conn httpstream.Connection, port, message string) {
		if cause := connectionFailure(message); cause != "" {
			text := fmt.Sprintf("a connection to port %s of pod %s failed: %s", port, pod.Name, cause)
			fmt.Fprintln(f.Stderr, wrap.Labeled("Warning:", text, f.StderrWidth))
			return
		}
		sandboxGone.Store(true)
		_ = conn.Close() // makes ForwardPorts return
	}
	dialer := spdy.NewDialerForStreaming(spdy.NewUpgraderForStreaming(u), &http.Client{Transport: u}, http.MethodPost,
		endpoint(agentapi.StreamPortForward, pod, "", nil))
	quiet := klog.NewContext(ctx, klog.Logger{}) // the error that ends the forwarding is returned below
	forwarder, err := portforward.NewOnAddressesForStreamingWithContext(quiet, dialer, f.Addresses, specs, nil, f.Stdout, f.Stderr)
	if err != nil {
		return err
	}
	err = forwarder.ForwardPorts()
	if !errors.Is(err, portforward.ErrLostConnectionToPod) {
		return err
	}
	if sandboxGone.Load() {
		return ErrSandboxGone
	}
	return fmt.Errorf("%w %s: the agent or the container runtime has stopped", err, pod.Name)
}

// connectionFailure returns the cause of a runtime's forwarding error, or "" if the whole sandbox is gone. Runtimes
// report both only as text.
func connectionFailure(message string) string {
	for _, errno := range []syscall.Errno{syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE, syscall.ETIMEDOUT} {
		if strings.Contains(message, errno.Error()) {
			return errno.Error()
		}
	}
	if strings.Contains(message, "sandbox") {
		return ""
	}
	return message
}

// divertedStream is an error stream that looks empty to client-go, which would close all forwarded connections as soon
// as one of them reports an error.
type divertedStream struct {
	httpstream.Stream

	handle func(message string)
}

// Read implements io.Reader.
func (s divertedStream) Read([]byte) (int, error) {
	message := make([]byte, messageMax)
	for {
		n, err := s.Stream.Read(message)
		if n > 0 {
			s.handle(string(message[:n]))
		}
		if err != nil {
			return 0, io.EOF
		}
	}
}

// checkPortFree fails if a port is in use. client-go would continue with the remaining ports and addresses, so that clients
// of 127.0.0.1 reach the other program while ::1 is forwarded.
func (f Forwarder) checkPortFree(ctx context.Context, port int32) error {
	addresses := f.Addresses
	if i := slices.Index(addresses, "localhost"); i >= 0 {
		addresses = slices.Concat(addresses[:i], []string{"127.0.0.1", "::1"}, addresses[i+1:])
	}
	for _, address := range addresses {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(int(port))))
		if err == nil {
			_ = l.Close() // it has accepted nothing
		} else if errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EACCES) {
			return fmt.Errorf("%w; choose another local port with LOCAL:REMOTE, or any free one with :REMOTE", err)
		}
	}
	return nil
}
