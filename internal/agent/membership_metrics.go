package agent

import (
	"context"
	"maps"
	"net/http"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// watchMetrics adds the series that a cluster's monitoring expects from a kubelet.
func (m *clusterMembership) watchMetrics(ctx context.Context, usage *stats.Provider) {
	m.client.Observe(m.Metrics.Request)
	cgroups.NewStatsReader(m.statsSource.Cgroups).Observe(m.Metrics.CgroupOperation)
	m.Metrics.WatchVersion(m.version.String)
	m.Metrics.WatchClaims(func() []metrics.Claim { return m.measureClaims(ctx, usage) })
}

// measureClaims lists each mounted claim once, however many pods share it.
func (m *clusterMembership) measureClaims(ctx context.Context, usage *stats.Provider) []metrics.Claim {
	var pods []corev1.Pod
	for _, r := range m.Pods.Started() {
		pods = append(pods, *r.Pod)
	}
	claims := map[types.NamespacedName]metrics.Claim{}
	for _, volumes := range usage.Claims(ctx, pods) {
		for _, v := range volumes {
			claims[types.NamespacedName{Namespace: v.PVCRef.Namespace, Name: v.PVCRef.Name}] = metrics.Claim{
				Namespace: v.PVCRef.Namespace, Name: v.PVCRef.Name, Inodes: *v.Inodes, InodesFree: *v.InodesFree,
				CapacityBytes: *v.CapacityBytes, AvailableBytes: *v.AvailableBytes, UsedBytes: *v.UsedBytes,
			}
		}
	}
	return slices.Collect(maps.Values(claims))
}

// mirroredAPI is the API with the names of mirror pods in its probe metrics.
type mirroredAPI struct{ api }

// ProbeMetrics implements server.Kubelet.
func (a mirroredAPI) ProbeMetrics() http.Handler {
	return a.loop.recorder.probeMetrics.HandlerWithNames(func() map[types.NamespacedName]string {
		names := map[types.NamespacedName]string{}
		for _, r := range a.Cache.Started() {
			if !pod.FromCluster(r.Pod) {
				names[pod.KeyOf(r.Pod)] = pod.MirrorName(r.Pod.Name, a.NodeInfo.Name)
			}
		}
		return names
	})
}
