package hostports

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

// TestHostPortConflictsBetweenPods checks which host ports of two pods conflict, in either order.
func TestHostPortConflictsBetweenPods(t *testing.T) {
	ports := func(list string) string { return "containers: [{name: a, ports: [" + list + "]}]" }
	for _, tt := range []struct {
		name, one, other string
		conflict         string // empty without a conflict
	}{
		{"no ports", ports(""), ports(""), ""},
		{"only container ports", ports("{containerPort: 80}"), ports("{containerPort: 80}"), ""},
		{"different ports", ports("{hostPort: 8001}"), ports("{hostPort: 8002}"), ""},
		{"the same port", ports("{hostPort: 8001}"), ports("{hostPort: 8001}"), "8001/TCP"},
		{"protocol defaults to TCP", ports("{hostPort: 8001}"), ports("{hostPort: 8001, protocol: TCP}"), "8001/TCP"},
		{"another protocol", ports("{hostPort: 8001, protocol: UDP}"), ports("{hostPort: 8001, protocol: TCP}"), ""},
		{"SCTP and UDP", ports("{hostPort: 8001, protocol: SCTP}"), ports("{hostPort: 8001, protocol: UDP}"), ""},
		{"the same SCTP port", ports("{hostPort: 8001, protocol: SCTP}"), ports("{hostPort: 8001, protocol: SCTP}"), "8001/SCTP"},
		{"different addresses", ports("{hostPort: 8001, hostIP: 127.0.0.1}"), ports("{hostPort: 8001, hostIP: 127.0.0.2}"), ""},
		{"the same address", ports("{hostPort: 8001, hostIP: 127.0.0.1}"), ports("{hostPort: 8001, hostIP: 127.0.0.1}"), "127.0.0.1:8001/TCP"},
		{"the same address, another protocol", ports("{hostPort: 8001, hostIP: 127.0.0.1, protocol: UDP}"), ports("{hostPort: 8001, hostIP: 127.0.0.1}"), ""},
		{"unset and specific address", ports("{hostPort: 8001}"), ports("{hostPort: 8001, hostIP: 127.0.0.1}"), "127.0.0.1:8001/TCP"},
		{"the IPv4 wildcard", ports("{hostPort: 8001, hostIP: 0.0.0.0}"), ports("{hostPort: 8001, hostIP: 127.0.0.1}"), "127.0.0.1:8001/TCP"},
		{"the IPv6 wildcard", ports(`{hostPort: 8001, hostIP: "::"}`), ports("{hostPort: 8001, hostIP: 127.0.0.1}"), "127.0.0.1:8001/TCP"},
		{"two wildcards", ports("{hostPort: 8001, hostIP: 0.0.0.0}"), ports("{hostPort: 8001}"), "8001/TCP"},
		{"IPv4-mapped address", ports(`{hostPort: 8001, hostIP: "::ffff:10.0.0.1"}`), ports("{hostPort: 8001, hostIP: 10.0.0.1}"), "10.0.0.1:8001/TCP"},
		{"conflict on the second port", ports("{hostPort: 8001}, {hostPort: 8002}"), ports("{hostPort: 8003}, {hostPort: 8002}"), "8002/TCP"},
		{"port of a second container", "containers: [{name: a}, {name: b, ports: [{hostPort: 8001}]}]", ports("{hostPort: 8001}"), "8001/TCP"},
		{"port of an init container", "initContainers: [{name: i, ports: [{hostPort: 8001}]}]", ports("{hostPort: 8001}"), "8001/TCP"},
		{"port of a sidecar", "initContainers: [{name: s, restartPolicy: Always, ports: [{hostPort: 8001}]}]", ports("{hostPort: 8001}"), "8001/TCP"},
		{"host network", "hostNetwork: true\n" + ports("{containerPort: 8001, hostPort: 8001}"), ports("{hostPort: 8001}"), "8001/TCP"},
		{"both on the host network", "hostNetwork: true\n" + ports("{containerPort: 8001, hostPort: 8001}"), "hostNetwork: true\n" + ports("{containerPort: 8001, hostPort: 8001}"), "8001/TCP"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			named := func(name, spec string) *corev1.Pod {
				p := &corev1.Pod{Namespace: "n", Name: name, UID: types.UID(name)}
				require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &p.Spec))
				return p
			}
			one, other := named("one", tt.one), named("other", tt.other)
			for _, pair := range [][2]*corev1.Pod{{one, other}, {other, one}} {
				h := NewTable()
				h.Adopt(pair[0])
				_, err := h.reserve(pair[1], pod.HostPorts(&pair[1].Spec))
				if tt.conflict == "" {
					require.NoError(t, err)
					continue
				}
				require.ErrorContains(t, err, ": pod n/"+pair[0].Name+" holds it")
				require.Equal(t, ReasonHostPort, pod.ReasonOf(err, ""))
				h.Release(pair[0].UID)
				_, err = h.reserve(pair[1], pod.HostPorts(&pair[1].Spec))
				require.NoError(t, err)
			}
			if tt.conflict != "" {
				h := NewTable()
				h.Adopt(one)
				_, err := h.reserve(other, pod.HostPorts(&other.Spec))
				require.ErrorContains(t, err, "cannot use host port "+tt.conflict+": ")
			}
		})
	}
}
