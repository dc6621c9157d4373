package applycheck

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestOnlyHostPortsOnIPv6AddressesGetAWarning(t *testing.T) {
	for name, c := range map[string]struct {
		hostIP             string
		hostPort           int32
		hostNetwork, warns bool
	}{
		"IPv6 address":   {"2001:db8::7", 8080, false, true},
		"IPv6 loopback":  {"::1", 8080, false, true},
		"IPv6 wildcard":  {"::", 8080, false, true},
		"every address":  {"", 8080, false, false},
		"IPv4 address":   {"192.0.2.7", 8080, false, false},
		"mapped address": {"::ffff:192.0.2.7", 8080, false, false},
		"no host port":   {"::1", 0, false, false},
		"host network":   {"::1", 8080, true, false},
	} {
		p := &corev1.Pod{Spec: corev1.PodSpec{HostNetwork: c.hostNetwork, InitContainers: []corev1.Container{
			{Ports: []corev1.ContainerPort{{HostIP: c.hostIP, HostPort: c.hostPort}}},
		}}}
		p.Namespace, p.Name = "shop", "web"
		warnings := ipv6HostPortWarnings([]objects.Object{&corev1.Service{}, p})
		if !c.warns {
			require.Empty(t, warnings, name)
			continue
		}
		require.Len(t, warnings, 1, name)
		require.Contains(t, warnings[0], "Pod shop/web: host port 8080 on "+c.hostIP+" answers no IPv6 client", name)
	}
}
