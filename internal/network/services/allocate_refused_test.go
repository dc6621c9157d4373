package services

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestServiceKeepsWhatItHadIfItsRequestIsRefused(t *testing.T) {
	stored := map[types.NamespacedName]Allocation{
		{Name: "a"}: {ClusterIP: "10.96.0.1", NodePorts: map[string]int32{"TCP/80": 30001}},
		{Name: "b"}: {ClusterIP: "10.96.0.2", NodePorts: map[string]int32{"TCP/80": 30002}},
	}
	requesting := func(name string, nodePort int32) *corev1.Service {
		s := &corev1.Service{Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeNodePort, ClusterIP: "10.96.0.1", Ports: []corev1.ServicePort{{Protocol: "TCP", Port: 80, NodePort: nodePort}},
		}}
		s.Name = name
		return s
	}
	for _, nodePort := range []int32{30001, 80} {
		list := []*corev1.Service{requesting("a", 30001), requesting("b", nodePort)}
		b := Allocate(list, stored, Ranges{ClusterIPs: netip.MustParsePrefix("10.96.0.0/16")})[1]
		require.Equal(t, stored[types.NamespacedName{Name: "b"}], b.Allocation())
		require.Len(t, b.Problems, 2)
	}
}
