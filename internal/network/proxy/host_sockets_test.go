package proxy

import (
	"net"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestRealOnlySocketsThatReceiveIPv4TakeAPort(t *testing.T) {
	needs.Isolation(t)
	if !unshare.Test(t, unshare.Network) {
		return
	}
	const addresses = "ip link set lo up; ip addr add 192.0.2.7 dev lo; ip addr add 2001:db8::7 dev lo nodad"
	out, err := exec.Command("sh", "-ec", addresses).CombinedOutput()
	require.NoError(t, err, string(out))
	want := map[services.LocalPort]bool{}
	// Go sets IPV6_V6ONLY for the networks tcp6 and udp6, and clears it for tcp and udp.
	for i, c := range []struct {
		version, address string
		takesPort        bool
	}{
		{"4", "0.0.0.0", true},
		{"4", "192.0.2.7", true},
		{"", "::", true},
		{"6", "::", false},
		{"", "2001:db8::7", false},
		{"4", "127.0.0.1", false},
		{"6", "::1", false},
	} {
		port, ip := 8080+i, net.ParseIP(c.address)
		tcp, err := net.ListenTCP("tcp"+c.version, &net.TCPAddr{IP: ip, Port: port})
		require.NoError(t, err)
		udp, err := net.ListenUDP("udp"+c.version, &net.UDPAddr{IP: ip, Port: port})
		require.NoError(t, err)
		t.Cleanup(func() { _, _ = tcp.Close(), udp.Close() })
		if c.takesPort {
			want[services.LocalPort{Protocol: corev1.ProtocolTCP, Port: int32(port)}] = true
			want[services.LocalPort{Protocol: corev1.ProtocolUDP, Port: int32(port)}] = true
		}
	}
	client, err := net.Dial("udp", "192.0.2.7:8080")
	require.NoError(t, err)
	defer func() { _ = client.Close() }()
	require.Equal(t, want, new(Table).Listening())
}

func FuzzParseSocket(f *testing.F) {
	f.Add(append(make([]byte, diagMessageBytes), 5, 0, 11, 0, 1, 0, 0, 0))
	f.Fuzz(func(t *testing.T, message []byte) {
		if s, err := parseSocket(message); err == nil {
			require.True(t, s.IsValid())
		}
	})
}
