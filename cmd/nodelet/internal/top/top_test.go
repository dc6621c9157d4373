package top

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

func container(name string, nanoCores, mebibytes uint64) statsapi.ContainerStats {
	return statsapi.ContainerStats{
		Name: name, CPU: &statsapi.CPUStats{UsageNanoCores: &nanoCores}, Memory: &statsapi.MemoryStats{WorkingSetBytes: new(mebibytes << 20)},
	}
}

func TestPodRows(t *testing.T) {
	pod := func(name string, containers ...statsapi.ContainerStats) statsapi.PodStats {
		return statsapi.PodStats{PodRef: statsapi.PodReference{Namespace: "ns", Name: name, UID: name}, Containers: containers}
	}
	summary := &statsapi.Summary{Pods: []statsapi.PodStats{
		pod("web", container("app", 250e6, 10), statsapi.ContainerStats{Name: "new"}, container("cache", 1, 20)),
		pod("db", container("main", 2e6, 100)), pod("other", container("main", 1e9, 1)),
	}}
	web := &summary.Pods[0]
	used := func(mebibytes uint64) *statsapi.FsStats { return &statsapi.FsStats{UsedBytes: new(mebibytes << 20)} }
	web.EphemeralStorage, web.Containers[0].Rootfs, web.Containers[0].Logs = used(50), used(3), used(4)
	selected := []corev1.Pod{{UID: "web"}, {UID: "db"}}
	require.Equal(t, []string{"ns\tweb\t251m\t30Mi\t50Mi", "ns\tdb\t2m\t100Mi\t-", "\ttotal\t253m\t130Mi\t50Mi"},
		PodRows(Pods(summary, selected, ByCPU), false, true)[1:])
	require.Equal(t, []string{
		"ns\tdb\tmain\t2m\t100Mi\t-", "ns\tweb\tcache\t1m\t20Mi\t-", "ns\tweb\tapp\t250m\t10Mi\t7Mi", "ns\tweb\tnew\t0m\t0Mi\t-",
	}, PodRows(Pods(summary, selected, ByMemory), true, false)[1:])
}

func TestNodeRows(t *testing.T) {
	c := container("", 500e6, 100)
	c.Memory.AvailableBytes = new(uint64(300 << 20))
	summary := &statsapi.Summary{Node: statsapi.NodeStats{NodeName: "edge", CPU: c.CPU, Memory: c.Memory}}
	require.Equal(t, "edge\t500m\t12%\t100Mi\t25%", NodeRows(summary, 4)[1])
}
