package runtime

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/convert"
)

func TestDeprecatedOptionsFillNode(t *testing.T) {
	n := convert.Node{
		Name: "edge", HostIPs: []string{"192.0.2.1"}, PodLogsDir: "/logs", ClusterDNS: []string{"192.0.2.53"}, ClusterDomain: "test",
		Allocatable: corev1.ResourceList{"cpu": {}}, MemoryCapacityBytes: 1, MinOOMScoreAdj: 2, CPU: convert.CPUPolicy{Unlimited: true},
		Memory: convert.MemoryPolicy{OOMGroup: true}, HugepageSizes: []string{"2MB"}, SeccompDir: "/seccomp", SeccompDefault: true,
	}
	require.Equal(t, n, Options{
		NodeName: n.Name, HostIPs: n.HostIPs, PodLogsDir: n.PodLogsDir, ClusterDNS: n.ClusterDNS, ClusterDomain: n.ClusterDomain,
		Allocatable: n.Allocatable, MemoryCapacityBytes: n.MemoryCapacityBytes, MinOOMScoreAdj: n.MinOOMScoreAdj, CPU: n.CPU,
		Memory: n.Memory, HugepageSizes: n.HugepageSizes, SeccompDir: n.SeccompDir, SeccompDefault: n.SeccompDefault,
	}.withDefaults().Node)
	require.Equal(t, n, Options{Node: n, NodeName: "other", HostIPs: []string{"other"}}.withDefaults().Node, "Node takes precedence")
}
