package conformance

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/transport/spdy"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	streamhttp "k8s.io/streaming/pkg/httpstream"
)

// forwarder forwards a local port to a pod port, like kubectl port-forward.
type forwarder struct {
	local uint16
	stop  chan struct{}
	done  chan error
}

func (s *suite) portDialer(p pod) streamhttp.Dialer {
	s.Helper()
	resp, err := s.PortForward(s.ctx, &runtimeapi.PortForwardRequest{PodSandboxId: p.id})
	require.NoError(s, err)
	streamURL, err := url.Parse(resp.GetUrl())
	require.NoError(s, err)
	transport, upgrader, err := spdy.RoundTripperFor(&rest.Config{Host: streamURL.Host})
	require.NoError(s, err)
	return spdy.NewDialerForStreaming(upgrader, &http.Client{Transport: transport}, http.MethodPost, streamURL)
}

func (s *suite) forward(p pod, port int) *forwarder {
	s.Helper()
	f := &forwarder{stop: make(chan struct{}), done: make(chan error, 1)}
	ready := make(chan struct{})
	forwards, err := portforward.NewOnAddressesForStreaming(s.portDialer(p), []string{"127.0.0.1"}, []string{fmt.Sprintf("0:%d", port)},
		f.stop, ready, io.Discard, io.Discard)
	require.NoError(s, err)
	go func() { f.done <- forwards.ForwardPorts() }()
	select {
	case <-ready:
	case err := <-f.done:
		require.NoError(s, err, "forwarding stopped before it was ready")
	}
	ports, err := forwards.GetPorts()
	require.NoError(s, err)
	f.local = ports[0].Local
	return f
}

func (f *forwarder) dial(s *suite) net.Conn {
	s.Helper()
	conn, err := new(net.Dialer).DialContext(s.ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", f.local))
	require.NoError(s, err)
	return conn
}

func portForwards(s *suite) {
	p := s.runPod("ports")
	s.run(p, "echo", "nc", "-ll", "-p", "7000", "-e", "cat")
	s.eventually(func() bool { return s.forwardError(p, 7000) == "" }, "the program should listen")
	f := s.forward(p, 7000)
	text := []byte(strings.Repeat("0123456789abcdef", 5000))
	var conns []net.Conn
	for range 3 {
		conn := f.dial(s)
		go func() { _, _ = conn.Write(text) }() // a failed write fails the read below
		got := make([]byte, len(text))
		_, err := io.ReadFull(conn, got)
		require.NoError(s, err)
		require.True(s, bytes.Equal(text, got), "each connection echoes its own data")
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		require.NoError(s, conn.Close())
	}
	close(f.stop)
	require.NoError(s, <-f.done)

	require.Contains(s, s.forwardError(p, 7001), "refused", "the port is closed")
}

// forwardError connects to a pod port and returns the content of the error stream, which is empty on success.
func (s *suite) forwardError(p pod, port int) string {
	s.Helper()
	conn, _, err := s.portDialer(p).Dial(portforward.PortForwardProtocolV1Name)
	require.NoError(s, err)
	defer func() { _ = conn.Close() }() // the server may have closed it
	headers := http.Header{}
	headers.Set(corev1.StreamType, corev1.StreamTypeError)
	headers.Set(corev1.PortHeader, strconv.Itoa(port))
	headers.Set(corev1.PortForwardRequestIDHeader, "1")
	errs, err := conn.CreateStream(headers)
	require.NoError(s, err)
	headers.Set(corev1.StreamType, corev1.StreamTypeData)
	if data, err := conn.CreateStream(headers); err == nil { // otherwise forwarding has already failed
		_ = data.Close()
	}
	text, err := io.ReadAll(errs)
	require.NoError(s, err)
	return string(text)
}
