package reach

import (
	"cmp"
	"net"
	"strconv"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
)

// Address returns the host:port of a probe or hook. The host defaults to the pod IP, and a named port is resolved in c.
// Errors have pod.ClassInvalid.
func Address(c *corev1.Container, ip, host string, port intstr.IntOrString) (string, error) {
	host = cmp.Or(host, ip)
	if host == "" {
		return "", pod.Errorf(pod.ClassInvalid, "", "the pod has no IP address")
	}
	number, err := resolvePort(c, port)
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(host, strconv.Itoa(number)), nil
}

func resolvePort(c *corev1.Container, port intstr.IntOrString) (int, error) {
	number := port.IntValue() // also parses a numeric string
	if port.Type == intstr.String && number == 0 {
		for _, named := range c.Ports {
			if named.Name == port.StrVal {
				number = int(named.ContainerPort)
			}
		}
		if number == 0 {
			return 0, pod.Errorf(pod.ClassInvalid, "", "container %s has no port named %q", c.Name, port.StrVal)
		}
	}
	if number < 1 || number > 65535 {
		return 0, pod.Errorf(pod.ClassInvalid, "", "invalid port %s: must be between 1 and 65535", port.String())
	}
	return number, nil
}

// Dialer returns a dialer for short-lived connections. It disables keep-alives and lingers for at most a second, so
// that frequent probes hold few sockets.
func Dialer() *net.Dialer {
	return &net.Dialer{KeepAlive: -1, Control: func(_, _ string, c syscall.RawConn) error {
		var sockoptErr error
		err := c.Control(func(fd uintptr) {
			sockoptErr = syscall.SetsockoptLinger(int(fd), syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1, Linger: 1})
		})
		if err != nil {
			return err
		}
		return sockoptErr
	}}
}
