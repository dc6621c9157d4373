package stream

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func TestPortsResolveAsWithKubectl(t *testing.T) {
	const tcp, udp = corev1.ProtocolTCP, corev1.ProtocolUDP
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Ports: []corev1.ContainerPort{
		{Name: "http", ContainerPort: 8080, Protocol: tcp}, {Name: "dns", ContainerPort: 53, Protocol: udp},
	}}}}}
	service := &corev1.Service{Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{
		{Name: "web", Port: 80, TargetPort: intstr.FromString("http"), Protocol: tcp},
		{Name: "admin", Port: 90, TargetPort: intstr.FromInt32(9090), Protocol: tcp},
		{Name: "dns", Port: 53, TargetPort: intstr.FromInt32(53), Protocol: udp},
	}}}
	for svc, cases := range map[*corev1.Service]map[string]string{
		nil:     {"80": "80:80", "81:80": "81:80", ":80": "0:80", "http": "8080:8080", "1:http": "1:8080", "dns": "", "web": ""},
		service: {"80": "80:8080", "web": "80:8080", ":admin": "0:9090", "1:90": "1:9090", "53": "", "8080": ""},
	} {
		for text, want := range cases {
			port, err := ParsePort(text)
			require.NoError(t, err)
			local, remote, err := port.resolve(pod, svc)
			if want == "" {
				require.ErrorContains(t, err, "has no TCP port", text)
				continue
			}
			require.NoError(t, err)
			require.Equal(t, want, fmt.Sprintf("%d:%d", local, remote), text)
		}
	}
	for _, text := range []string{"", ":", "0", "80:", "65536", "65536:80", "-1", "http:80", "1:2:3"} {
		_, err := ParsePort(text)
		require.Error(t, err, text)
	}
}
