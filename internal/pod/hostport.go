package pod

import (
	"fmt"
	"net"
)

// Conflicts reports whether two ports have the same number and protocol, and equal or wildcard addresses.
func (p HostPort) Conflicts(other HostPort) bool {
	return p.Port == other.Port && p.Protocol == other.Protocol && (p.IP == other.IP || p.IP == "" || other.IP == "")
}

// String returns the port as in 80/TCP or 10.0.0.1:80/TCP.
func (p HostPort) String() string {
	text := fmt.Sprintf("%d/%s", p.Port, p.Protocol)
	if p.IP != "" {
		text = net.JoinHostPort(p.IP, text)
	}
	return text
}
