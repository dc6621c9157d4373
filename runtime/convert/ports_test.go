package convert

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// These cases follow the kubelet's port mapping tests.
func TestPortMappings(t *testing.T) {
	for _, tt := range []struct {
		name, spec string
		want       []string
	}{
		{"none", `{containers: [{name: a}]}`, nil},
		{"no host ports", `{containers: [{name: a, ports: [{containerPort: 80}, {containerPort: 81, hostIP: 127.0.0.1}]}]}`, nil},
		{
			"addresses and protocols", `{containers: [{name: a, ports: [{containerPort: 80, hostPort: 8080, hostIP: 127.0.0.1}, {containerPort: 443, hostPort: 4343, hostIP: 192.168.0.1}, {containerPort: 555, hostPort: 5555, protocol: UDP}, {containerPort: 6, hostPort: 6, protocol: SCTP}, {containerPort: 1234, hostPort: 5678}]}]}`,
			[]string{"TCP 127.0.0.1 8080 80", "TCP 192.168.0.1 4343 443", "UDP * 5555 555", "SCTP * 6 6", "TCP * 5678 1234"},
		},
		{"wildcard addresses", `{containers: [{name: a, ports: [{containerPort: 80, hostPort: 1, hostIP: 0.0.0.0}, {containerPort: 80, hostPort: 2, hostIP: "::"}, {containerPort: 80, hostPort: 3, hostIP: "0:0::0"}]}]}`, []string{"TCP * 1 80", "TCP * 2 80", "TCP * 3 80"}},
		{"both IP families", `{containers: [{name: a, ports: [{containerPort: 80, hostPort: 8080, hostIP: 127.0.0.1}, {containerPort: 80, hostPort: 8080, hostIP: "::1"}]}]}`, []string{"TCP 127.0.0.1 8080 80", "TCP ::1 8080 80"}},
		{"several host ports for one container port", `{containers: [{name: a, ports: [{containerPort: 443, hostPort: 1, hostIP: 192.168.0.1}, {containerPort: 443, hostPort: 1, hostIP: 172.16.0.1}, {containerPort: 443, hostPort: 2}]}]}`, []string{"TCP 192.168.0.1 1 443", "TCP 172.16.0.1 1 443", "TCP * 2 443"}},
		{"duplicate", `{containers: [{name: a, ports: [{containerPort: 443, hostPort: 1}, {containerPort: 443, hostPort: 1}]}]}`, []string{"TCP * 1 443"}},
		{"two protocols", `{containers: [{name: a, ports: [{containerPort: 53, hostPort: 53, protocol: UDP}, {containerPort: 5353, hostPort: 53}]}]}`, []string{"UDP * 53 53", "TCP * 53 5353"}},
		{"several containers", `{initContainers: [{name: s, restartPolicy: Always, ports: [{containerPort: 1, hostPort: 1}]}], containers: [{name: a, ports: [{containerPort: 2, hostPort: 2}]}, {name: b, ports: [{containerPort: 3, hostPort: 3}]}]}`, []string{"TCP * 1 1", "TCP * 2 2", "TCP * 3 3"}},
		{"a regular container overrides an init container", `{initContainers: [{name: i, ports: [{containerPort: 1, hostPort: 80}]}], containers: [{name: a, ports: [{containerPort: 8080, hostPort: 80}]}]}`, []string{"TCP * 80 8080"}},
		{"on the host's network", `{hostNetwork: true, containers: [{name: a, ports: [{containerPort: 80, hostPort: 80}]}]}`, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := &corev1.Pod{}
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			var got []string
			for _, m := range portMappings(p) {
				ip := m.GetHostIp()
				if ip == "" {
					ip = "*"
				}
				got = append(got, fmt.Sprint(m.GetProtocol(), " ", ip, " ", m.GetHostPort(), " ", m.GetContainerPort()))
			}
			require.Equal(t, tt.want, got)
		})
	}
}
