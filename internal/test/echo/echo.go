// Package echo tests which connections pass between network namespaces.
package echo

import (
	"io"
	"net"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"

	"nodelet.dev/nodelet/internal/test/unshare"
)

// timeout is how long a dropped connection takes. A busy machine can exceed it, so callers repeat a connection that should pass.
const timeout = 300 * time.Millisecond

// Serve echoes on TCP and UDP ports of all addresses of a namespace, until the test ends.
func Serve(tb testing.TB, ns netns.NsHandle, ports ...int) {
	tb.Helper()
	var config net.ListenConfig
	unshare.InNetwork(tb, ns, func() {
		for _, port := range ports {
			streams, err := config.Listen(tb.Context(), "tcp", ":"+strconv.Itoa(port))
			require.NoError(tb, err)
			packets, err := config.ListenPacket(tb.Context(), "udp", ":"+strconv.Itoa(port))
			require.NoError(tb, err)
			tb.Cleanup(func() { _, _ = streams.Close(), packets.Close() })
			go echoStreams(streams)
			go echoPackets(packets)
		}
	})
}

func echoStreams(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(conn, conn)
			_ = conn.Close()
		}()
	}
}

func echoPackets(conn net.PacketConn) {
	for b := make([]byte, 1); ; {
		_, from, err := conn.ReadFrom(b)
		if err != nil {
			return
		}
		_, _ = conn.WriteTo(b, from)
	}
}

// Reaches reports whether a new connection from a namespace gets its echo. network is tcp or udp.
func Reaches(tb testing.TB, from netns.NsHandle, network string, to netip.AddrPort) bool {
	tb.Helper()
	var conn net.Conn
	var err error
	unshare.InNetwork(tb, from, func() { conn, err = (&net.Dialer{Timeout: timeout}).DialContext(tb.Context(), network, to.String()) })
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	return Passes(conn)
}

// Passes reports whether an open connection gets its echo.
func Passes(conn net.Conn) bool {
	b := []byte{0}
	_ = conn.SetDeadline(time.Now().Add(timeout))
	_, err := conn.Write(b)
	if err == nil {
		_, err = conn.Read(b)
	}
	return err == nil
}
