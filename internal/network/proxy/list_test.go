package proxy

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network/services"
)

func TestLoadBalancerIsListedWithoutIPv6Address(t *testing.T) {
	var s services.State
	s.Service = services.Service{Service: &corev1.Service{Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}}}
	for nodeIPs, want := range map[string]string{
		"192.0.2.7": "192.0.2.7", "192.0.2.7,2001:db8::7": "192.0.2.7", "2001:db8::7,192.0.2.7": "192.0.2.7", "2001:db8::7": "",
		"127.0.0.1,2001:db8::7": "",
	} {
		require.Equal(t, want, stateOf(&s, strings.Split(nodeIPs, ",")).External, nodeIPs)
	}
}
