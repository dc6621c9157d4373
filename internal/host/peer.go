package host

import (
	"net"

	"golang.org/x/sys/unix"
)

// UnixPeer returns the credentials of the process at the other end of a Unix socket, or nil.
func UnixPeer(c net.Conn) (peer *unix.Ucred) {
	conn, ok := c.(*net.UnixConn)
	if !ok {
		return nil
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil
	}
	controlErr := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if controlErr != nil || err != nil {
		return nil
	}
	return peer
}
