package kubeapi

import (
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	metricsv1beta1 "k8s.io/metrics/pkg/apis/metrics/v1beta1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// metricsWindow is the shortest time over which CPU usage is averaged.
const metricsWindow = time.Second

// measure collects usage stats and returns them as NodeMetrics or PodMetrics.
func (h *handler) measure(q request, st *state) ([]objects.Object, error) {
	var pods []corev1.Pod
	for _, p := range objects.OfType[*corev1.Pod](st.list("Pod")) {
		pods = append(pods, *p)
	}
	used, err := h.Usage(q.Context(), pods)
	if used == nil {
		return nil, newStatusError(http.StatusServiceUnavailable, "cannot measure usage: %v", err)
	}
	if err != nil {
		klog.V(2).InfoS("Cannot measure all usage", "err", err)
	}
	list := q.kind.measure(st, used)
	for _, o := range list {
		o.GetObjectKind().SetGroupVersionKind(q.kind.version.WithKind(q.kind.name))
	}
	return list, nil
}

func nodeMetrics(st *state, used *statsapi.Summary) []objects.Object {
	node, usage := st.objects[key{"Node", "", used.Node.NodeName}], usageOf(used.Node.CPU, used.Node.Memory)
	if node == nil || usage == nil {
		return nil
	}
	return []objects.Object{&metricsv1beta1.NodeMetrics{
		ObjectMeta: metricsMeta(node), Timestamp: used.Node.CPU.Time, Window: metav1.Duration{Duration: metricsWindow}, Usage: usage,
	}}
}

// podMetrics omits containers that have been measured only once, as metrics-server does.
func podMetrics(st *state, used *statsapi.Summary) (out []objects.Object) {
	for i := range used.Pods {
		stats := &used.Pods[i]
		p := st.objects[key{"Pod", stats.PodRef.Namespace, stats.PodRef.Name}]
		if p == nil || string(p.GetUID()) != stats.PodRef.UID {
			continue
		}
		m := &metricsv1beta1.PodMetrics{ObjectMeta: metricsMeta(p), Window: metav1.Duration{Duration: metricsWindow}}
		for _, c := range stats.Containers {
			if usage := usageOf(c.CPU, c.Memory); usage != nil {
				m.Timestamp, m.Containers = c.CPU.Time, append(m.Containers, metricsv1beta1.ContainerMetrics{Name: c.Name, Usage: usage})
			}
		}
		if len(m.Containers) > 0 {
			out = append(out, m)
		}
	}
	return out
}

func metricsMeta(o objects.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: o.GetNamespace(), Name: o.GetName(), Labels: o.GetLabels(), CreationTimestamp: metav1.Now()}
}

func usageOf(cpu *statsapi.CPUStats, memory *statsapi.MemoryStats) corev1.ResourceList {
	if cpu == nil || cpu.UsageNanoCores == nil || memory == nil || memory.WorkingSetBytes == nil {
		return nil
	}
	return corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewScaledQuantity(int64(*cpu.UsageNanoCores), resource.Nano),
		corev1.ResourceMemory: *resource.NewQuantity(int64(*memory.WorkingSetBytes), resource.BinarySI),
	}
}
