package kubeletapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// usage serves the stats and the resource metrics.
type usage struct {
	nameOf func(*corev1.Pod) string
	o      Options
}

// UsageHandler serves the container metrics with the pods' own names, and without authentication. It uses Config, NodeInfo,
// Agent and Stats.
func UsageHandler(o Options) http.Handler {
	mux := http.NewServeMux()
	usage{(*corev1.Pod).GetName, o}.routes(mux)
	return mux
}

func (u usage) routes(mux *http.ServeMux) {
	mux.HandleFunc("GET /stats/summary", u.summary)
	mux.HandleFunc("GET /metrics/resource", func(w http.ResponseWriter, r *http.Request) {
		used, _, _, err := u.sample(r.Context())
		metrics.HandlerFor(gathererFor(resourceMetrics(used, err))).ServeHTTP(w, r)
	})
	mux.HandleFunc("GET /metrics/cadvisor", u.cadvisor)
	mux.Handle("GET /metrics/slis", sliHandler(u.o.Agent.Live))
}

func (u usage) cadvisor(w http.ResponseWriter, r *http.Request) {
	used, counters, pods, _ := u.sample(r.Context())
	metrics.HandlerFor(gathererFor(cadvisorMetrics(used, counters, pods, u.o.NodeInfo, u.o.Config.Load()))).ServeHTTP(w, r)
}

// sample is measure for the metrics, which have cumulative CPU times instead of rates.
func (u usage) sample(ctx context.Context) (*statsapi.Summary, stats.Counters, map[types.UID]*corev1.Pod, error) {
	var counters stats.Counters
	used, pods, err := u.measure(ctx, func(ctx context.Context, pods []corev1.Pod) (used *statsapi.Summary, err error) {
		used, counters, err = u.o.Stats.Sample(ctx, pods)
		return used, err
	})
	return used, counters, pods, err
}

// summary serves /stats/summary, even if the stats are partial.
func (u usage) summary(w http.ResponseWriter, r *http.Request) {
	measure := u.o.Stats.Summary
	onlyCPUAndMemory := r.URL.Query().Get("only_cpu_and_memory") == "true"
	if onlyCPUAndMemory {
		measure = u.o.Stats.Usage
	}
	used, _, _ := u.measure(r.Context(), measure)
	if onlyCPUAndMemory {
		used.Node.Network, used.Node.IO = nil, nil
		for i := range used.Pods {
			p := &used.Pods[i]
			p.Network, p.IO, p.ProcessStats, p.Containers = nil, nil, nil, slices.Clone(p.Containers)
			for j := range p.Containers {
				p.Containers[j].Rootfs, p.Containers[j].IO = nil, nil
			}
		}
	}
	server.WriteJSON(w, used)
}

// measure returns the stats under the pods' API names, and the pods by UID. The caller may modify the summary's Pods
// slice.
func (u usage) measure(
	ctx context.Context, collect func(context.Context, []corev1.Pod) (*statsapi.Summary, error),
) (*statsapi.Summary, map[types.UID]*corev1.Pod, error) {
	list := u.o.Agent.Pods(ctx).Items // with their local names, by which their logs are found
	used, err := collect(ctx, list)
	if err != nil {
		klog.V(2).InfoS("Cannot collect all stats", "err", err)
	}
	used = cmp.Or(used, &statsapi.Summary{})
	pods := map[types.UID]*corev1.Pod{}
	for i := range list {
		pods[list[i].UID] = &list[i]
	}
	out := statsapi.Summary{Node: used.Node, Pods: []statsapi.PodStats{}}
	for _, stats := range used.Pods {
		if p := pods[types.UID(stats.PodRef.UID)]; p != nil { // it may have been removed since
			stats.PodRef.Name = u.nameOf(p)
			out.Pods = append(out.Pods, stats)
		}
	}
	return &out, pods, err
}
