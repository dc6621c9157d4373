package proxy

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	diag "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/network/services"
)

// This file finds the ports on which the host's programs receive IPv4. It reads sock_diag(7) itself, because the functions of package
// diag omit the option IPV6_V6ONLY.

// Listening implements Rules. Errors are tolerated, because on most kernels the rules skip ports with a listening socket.
func (*Table) Listening() map[services.LocalPort]bool {
	out := map[services.LocalPort]bool{}
	for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP} {
		for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
			sockets, err := listeningSockets(protocol, family)
			if err != nil {
				klog.V(2).InfoS("Cannot list the host's sockets", "protocol", protocol, "err", err)
			}
			for _, s := range sockets {
				if s.receivesIPv4() && !s.Addr().IsLoopback() {
					out[services.LocalPort{Protocol: protocol, Port: int32(s.Port())}] = true
				}
			}
		}
	}
	return out
}

// hostSocket is a listening socket. An IPv4-mapped address is stored as IPv4.
type hostSocket struct {
	netip.AddrPort
	isV6Only bool
}

func (s hostSocket) receivesIPv4() bool {
	return s.Addr().Is4() || (s.Addr().IsUnspecified() && !s.isV6Only)
}

// The sizes of struct inet_diag_req_v2 and struct inet_diag_msg.
const (
	diagRequestBytes = 56
	diagMessageBytes = 72
)

// listeningSockets lists the listening TCP sockets, or the unconnected UDP sockets.
func listeningSockets(protocol corev1.Protocol, family uint8) (sockets []hostSocket, err error) {
	number, state := uint8(unix.IPPROTO_TCP), diag.TCP_LISTEN
	if protocol == corev1.ProtocolUDP {
		number, state = unix.IPPROTO_UDP, diag.TCP_CLOSE
	}
	request := make([]byte, diagRequestBytes)
	request[0], request[1] = family, number
	binary.NativeEndian.PutUint32(request[4:], 1<<state)

	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	replies, err := conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: netlink.Request | netlink.Dump}, Data: request,
	})
	if err != nil {
		return nil, err
	}
	for _, reply := range replies {
		s, err := parseSocket(reply.Data)
		if err != nil {
			return nil, err
		}
		sockets = append(sockets, s)
	}
	return sockets, nil
}

// parseSocket reads a struct inet_diag_msg and the attributes that follow it.
func parseSocket(message []byte) (s hostSocket, err error) {
	if len(message) < diagMessageBytes {
		return s, fmt.Errorf("the description of a socket has only %d bytes", len(message))
	}
	family, port, source := message[0], binary.BigEndian.Uint16(message[4:]), message[8:24]
	address := netip.AddrFrom16([16]byte(source)).Unmap()
	if family == unix.AF_INET {
		address = netip.AddrFrom4([4]byte(source))
	}
	s.AddrPort = netip.AddrPortFrom(address, port)
	attributes, err := netlink.NewAttributeDecoder(message[diagMessageBytes:])
	if err != nil {
		return s, err
	}
	for attributes.Next() {
		if attributes.Type() == diag.INET_DIAG_SKV6ONLY {
			s.isV6Only = attributes.Uint8() != 0
		}
	}
	return s, attributes.Err()
}
