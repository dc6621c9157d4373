package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
)

// TestPreemptionRows covers the kubelet's cases for critical pod preemption. The node's capacity is the sum of all
// requests minus the shortfall.
func TestPreemptionRows(t *testing.T) {
	small, big := list("cpu", "100m", "memory", "100Mi"), list("cpu", "300m", "memory", "300Mi")
	free, burstable, bigBurstable := newPod("free", nil), newPod("burstable", small), newPod("big-burstable", big)
	guaranteed, bigGuaranteed := newPod("guaranteed", small, limited), newPod("big-guaranteed", big, limited)
	critical := func(name string) *corev1.Pod { return newPod(name, small, priority(2_000_000_000)) }
	all := []*corev1.Pod{free, burstable, bigBurstable, guaranteed, bigGuaranteed}
	for _, tt := range []struct {
		name        string
		pods        []*corev1.Pod
		cpu, memory string // the shortfall
		places      int
		want        []types.UID
		notCritical bool // the pod to start is not critical
	}{
		{name: "no shortfall", pods: all},
		{name: "no candidates", cpu: "50m"},
		{name: "one victim frees exactly enough", pods: []*corev1.Pod{burstable}, cpu: "100m", memory: "100Mi", want: []types.UID{"burstable"}},
		{name: "the candidates cannot free enough", pods: []*corev1.Pod{burstable}, cpu: "150m", memory: "150Mi"},
		{name: "a BestEffort pod frees no resources", pods: []*corev1.Pod{free}, cpu: "50m"},
		{name: "maxPods preempts a BestEffort pod", pods: []*corev1.Pod{burstable, free}, places: 1, want: []types.UID{"free"}},
		{name: "maxPods preempts a Burstable pod", pods: []*corev1.Pod{guaranteed, burstable}, places: 1, want: []types.UID{"burstable"}},
		{name: "two pods over maxPods", pods: []*corev1.Pod{guaranteed, burstable, free}, places: 2, want: []types.UID{"burstable", "free"}},
		{name: "the small one when it is enough", pods: []*corev1.Pod{free, bigBurstable, burstable}, cpu: "100m", memory: "100Mi", want: []types.UID{"burstable"}},
		{name: "the big one when it is not", pods: []*corev1.Pod{free, burstable, bigBurstable}, cpu: "150m", memory: "150Mi", want: []types.UID{"big-burstable"}},
		{name: "both", pods: all, cpu: "350m", memory: "350Mi", want: []types.UID{"big-burstable", "burstable"}},
		{name: "a necessary Guaranteed victim spares the small Burstable pod", pods: all, memory: "550Mi", want: []types.UID{"big-burstable", "big-guaranteed"}},
		{name: "never a critical one", pods: append([]*corev1.Pod{critical("other")}, all...), memory: "550Mi", want: []types.UID{"big-burstable", "big-guaranteed"}},
		{name: "only critical pods", pods: []*corev1.Pod{critical("other")}, cpu: "50m"},
		{name: "a non-critical pod does not preempt", pods: []*corev1.Pod{bigBurstable}, memory: "50Mi", notCritical: true},
		{name: "a shortfall of two resources", pods: []*corev1.Pod{newPod("cpu", list("cpu", "1")), newPod("memory", list("memory", "1Gi"))}, cpu: "1", memory: "1Gi", want: []types.UID{"cpu", "memory"}},
		{name: "one victim frees both resources", pods: []*corev1.Pod{newPod("cpu", list("cpu", "1")), newPod("memory", list("memory", "1Gi")), newPod("both", list("cpu", "1", "memory", "1Gi"))}, cpu: "1", memory: "1Gi", want: []types.UID{"both"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPod("new", list("cpu", "2", "memory", "2Gi"), priority(2_000_000_000))
			if tt.notCritical {
				p.Spec.Priority = new(int32(1_000_000_000))
			}
			holders := held(tt.pods...)
			whole := totalRequests(append(held(tt.pods...), NewHolder(p, false)))
			for name, lack := range map[corev1.ResourceName]string{"cpu": tt.cpu, "memory": tt.memory} {
				if lack != "" {
					q := whole[name]
					q.Sub(resource.MustParse(lack))
					whole[name] = q
				}
			}
			node := Node{Name: "edge", MaxPods: len(holders) + 1 - tt.places, Allocatable: whole}
			require.Equal(t, tt.cpu+tt.memory == "" && tt.places == 0, checkResources(node, holders, p) == nil)
			require.ElementsMatch(t, tt.want, Victims(node, holders, p))
		})
	}
}
