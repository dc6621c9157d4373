package reach

import (
	"net"
	"strconv"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
)

// Address returns where a handler goes, as host:port: to the host that it names or
// else to the pod, and to a port of the container. Errors are of
// pod.ClassInvalid.
func Address(c *corev1.Container, ip, host string, port intstr.IntOrString) (string, error) {
	if host == "" {
		host = ip
	}
	if host == "" {
		return "", pod.Errorf(pod.ClassInvalid, "", "the pod has no address to go to")
	}
	number, err := portOf(c, port)
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(host, strconv.Itoa(number)), nil
}

func portOf(c *corev1.Container, port intstr.IntOrString) (int, error) {
	number := port.IntValue() // also of a number that was written as a text
	if port.Type == intstr.String && number == 0 {
		for _, named := range c.Ports {
			if named.Name == port.StrVal {
				number = int(named.ContainerPort)
			}
		}
		if number == 0 {
			return 0, pod.Errorf(pod.ClassInvalid, "", "container %s has no port that is called %q", c.Name, port.StrVal)
		}
	}
	if number < 1 || number > 65535 {
		return 0, pod.Errorf(pod.ClassInvalid, "", "%s is not a port", port.String())
	}
	return number, nil
}

// Dialer returns what makes connections that leave little behind: none is kept
// alive, and closing one waits a second at most.
func Dialer() *net.Dialer {
	return &net.Dialer{KeepAlive: -1, Control: func(_, _ string, c syscall.RawConn) error {
		var failed error
		err := c.Control(func(fd uintptr) {
			failed = syscall.SetsockoptLinger(int(fd), syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1, Linger: 1})
		})
		if err != nil {
			return err
		}
		return failed
	}}
}
