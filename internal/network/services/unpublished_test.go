package services

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

func TestUnpublishedBalancerHasOnlyItsClusterIP(t *testing.T) {
	s := newService(t, "web", `{type: LoadBalancer, ports: [{name: a, port: 80}, {name: b, port: 81, nodePort: 30081}]}`)
	before := Allocate([]*corev1.Service{s}, nil, ranges)[0].Allocation()
	require.Len(t, before.NodePorts, 2)
	require.Len(t, before.BalancerPorts, 2)

	s.Annotations = map[string]string{pod.UnpublishedAnnotation: "spec.loadBalancerIP"}
	require.Empty(t, RequestedPorts(s))
	for _, stored := range []map[types.NamespacedName]Allocation{nil, {pod.KeyOf(s): before}} {
		after := Allocate([]*corev1.Service{s}, stored, ranges)[0]
		require.Equal(t, Allocation{ClusterIP: before.ClusterIP}, after.Allocation())
		require.Empty(t, after.Outages, "an outage would fail the releases of its pods")
		require.Contains(t, after.Problems[0], "spec.loadBalancerIP")
	}
}
