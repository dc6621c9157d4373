package stream

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
)

func TestPortsResolveAsWithKubectl(t *testing.T) {
	const tcp, udp = corev1.ProtocolTCP, corev1.ProtocolUDP
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Ports: []corev1.ContainerPort{
		{Name: "http", ContainerPort: 8080, Protocol: tcp}, {Name: "dns", ContainerPort: 53, Protocol: udp},
	}}}}}
	service := &corev1.Service{Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{
		{Name: "web", Port: 80, TargetPort: intstr.FromString("http"), Protocol: tcp},
		{Name: "admin", Port: 90, TargetPort: intstr.FromInt32(9090), Protocol: tcp},
		{Name: "dns", Port: 53, TargetPort: intstr.FromInt32(53), Protocol: udp},
	}}}
	for svc, cases := range map[*corev1.Service]map[string]string{
		nil:     {"80": "80:80", "81:80": "81:80", ":80": "0:80", "http": "8080:8080", "1:http": "1:8080", "dns": "", "web": ""},
		service: {"80": "80:8080", "web": "80:8080", ":admin": "0:9090", "1:90": "1:9090", "53": "", "8080": ""},
	} {
		for text, want := range cases {
			port, err := ParsePort(text)
			require.NoError(t, err)
			local, remote, err := port.resolve(pod, svc)
			if want == "" {
				require.ErrorContains(t, err, "has no TCP port", text)
				continue
			}
			require.NoError(t, err)
			require.Equal(t, want, fmt.Sprintf("%d:%d", local, remote), text)
		}
	}
	for _, text := range []string{"", ":", "0", "80:", "65536", "65536:80", "-1", "http:80", "1:2:3"} {
		_, err := ParsePort(text)
		require.Error(t, err, text)
	}
}

// containerd can report a failure and reset the data stream before it has acknowledged that stream.
func TestForwardEndsOnlyWithTheSandbox(t *testing.T) {
	failures := make(chan string, 1)
	runtime := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(httpstream.HeaderProtocolVersion, portforward.PortForwardProtocolV1Name)
		reports := make(chan httpstream.Stream, 1)
		conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, _ <-chan struct{}) error {
			if s.Headers().Get(corev1.StreamType) == corev1.StreamTypeError {
				reports <- s
				return nil
			}
			report := <-reports
			fmt.Fprint(report, <-failures)
			_ = report.Close()
			return io.EOF // any error resets the stream
		})
		<-conn.CloseChan()
		_ = conn.Close()
	}))
	defer runtime.Close()
	agent := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", runtime.Listener.Addr().String())
	}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	printed, stdout := io.Pipe()
	warnings, stderr := io.Pipe()
	anyPort := Port{Local: new(uint16), Remote: intstr.FromInt32(80)}
	f := Forwarder{Agent: agent, Addresses: []string{"127.0.0.1"}, Ports: []Port{anyPort}, Stdout: stdout, Stderr: stderr}
	ended := make(chan error, 1)
	go func() {
		ended <- f.Run(ctx, &corev1.Pod{Name: "web"}, nil)
		_ = stdout.Close()
	}()

	var address string
	_, err := fmt.Fscanf(printed, "Forwarding from %s", &address)
	require.NoError(t, err)
	go func() { _, _ = io.Copy(io.Discard, printed) }()
	connect := func(failure string) {
		failures <- failure
		client, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		require.NoError(t, err)
		t.Cleanup(func() { _ = client.Close() })
	}
	for _, cause := range []string{"connection reset by peer", "connection refused"} {
		connect("error forwarding port 80 to pod 0123: " + cause)
		line, err := bufio.NewReader(warnings).ReadString('\n')
		require.NoError(t, err)
		require.Equal(t, "Warning: a connection to port 80 of pod web failed: "+cause+"\n", line)
	}
	connect("failed to find sandbox")
	require.ErrorIs(t, <-ended, ErrSandboxGone)
}
