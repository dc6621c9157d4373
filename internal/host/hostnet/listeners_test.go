package hostnet

import (
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

func TestTCPListenersReadsTheKernelsTable(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	address := netip.MustParseAddrPort(l.Addr().String())
	client, err := net.Dial("tcp", address.String())
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()

	listeners, err := TCPListeners(os.Getpid())
	require.NoError(t, err)
	require.Contains(t, listeners, address)
	require.NotContains(t, listeners, netip.MustParseAddrPort(client.LocalAddr().String()))
	require.NoError(t, l.Close())
}

// A server that listens on both IP versions, as most do, is also listed only in the IPv6 table.
func TestTCPListenersIncludesIPv6Sockets(t *testing.T) {
	l, err := net.Listen("tcp6", "[::1]:0")
	if err != nil {
		needs.Missing(t, "needs IPv6 on the loopback interface: "+err.Error())
	}
	defer func() { require.NoError(t, l.Close()) }()

	listeners, err := TCPListeners(os.Getpid())
	require.NoError(t, err)
	require.Contains(t, listeners, netip.MustParseAddrPort(l.Addr().String()))
}

// The words of these addresses are those of a little-endian machine.
const socketTable = `  sl  local_address remote_address st
   0: 00000000000000000000000000000000:1F90 00000000000000000000000000000000:0000 0A
   1: 00000000000000000000000001000000:0050 00000000000000000000000000000000:0000 0A
   2: 0000000000000000FFFF00000100007F:0051 00000000000000000000000000000000:0000 0A
   3: 0000000000000000FFFF00000100007F:0051 0000000000000000FFFF00000100007F:C350 01
`

func TestReadListenersParsesIPv6(t *testing.T) {
	listeners, err := readListeners(strings.NewReader(socketTable))
	require.NoError(t, err)
	parse := netip.MustParseAddrPort
	require.Equal(t, []netip.AddrPort{parse("[::]:8080"), parse("[::1]:80"), parse("127.0.0.1:81")}, listeners)
}

func FuzzReadListeners(f *testing.F) {
	f.Add(socketTable)
	f.Add("sl\n0: 0100007F:1F90 00000000:0000 0A\n")
	f.Fuzz(func(t *testing.T, table string) {
		listeners, _ := readListeners(strings.NewReader(table))
		for _, address := range listeners {
			require.True(t, address.IsValid())
		}
	})
}
