package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
)

// TestVictimsCoverShortfall covers the kubelet's cases for critical pod preemption. The node's capacity is the sum of all
// requests minus the shortfall.
func TestVictimsCoverShortfall(t *testing.T) {
	small, big := resourceList("cpu", "100m", "memory", "100Mi"), resourceList("cpu", "300m", "memory", "300Mi")
	bestEffort, burstable, bigBurstable := newPod("best-effort", nil), newPod("burstable", small), newPod("big-burstable", big)
	guaranteed, bigGuaranteed := newPod("guaranteed", small, withEqualLimits), newPod("big-guaranteed", big, withEqualLimits)
	critical := func(name string) *corev1.Pod { return newPod(name, small, priority(2_000_000_000)) }
	all := []*corev1.Pod{bestEffort, burstable, bigBurstable, guaranteed, bigGuaranteed}
	for _, tt := range []struct {
		name        string
		pods        []*corev1.Pod
		cpu, memory string // the shortfall
		excessPods  int
		want        []types.UID
		notCritical bool // the pod to start is not critical
	}{
		{name: "no shortfall", pods: all},
		{name: "no candidates", cpu: "50m"},
		{name: "one victim frees exactly enough", pods: []*corev1.Pod{burstable}, cpu: "100m", memory: "100Mi", want: []types.UID{"burstable"}},
		{name: "the candidates cannot free enough", pods: []*corev1.Pod{burstable}, cpu: "150m", memory: "150Mi"},
		{name: "a BestEffort pod frees no resources", pods: []*corev1.Pod{bestEffort}, cpu: "50m"},
		{name: "maxPods preempts a BestEffort pod", pods: []*corev1.Pod{burstable, bestEffort}, excessPods: 1, want: []types.UID{"best-effort"}},
		{name: "maxPods preempts a Burstable pod", pods: []*corev1.Pod{guaranteed, burstable}, excessPods: 1, want: []types.UID{"burstable"}},
		{name: "two pods over maxPods", pods: []*corev1.Pod{guaranteed, burstable, bestEffort}, excessPods: 2, want: []types.UID{"burstable", "best-effort"}},
		{name: "the small pod if it frees enough", pods: []*corev1.Pod{bestEffort, bigBurstable, burstable}, cpu: "100m", memory: "100Mi", want: []types.UID{"burstable"}},
		{name: "the large pod if the small one frees too little", pods: []*corev1.Pod{bestEffort, burstable, bigBurstable}, cpu: "150m", memory: "150Mi", want: []types.UID{"big-burstable"}},
		{name: "both Burstable pods", pods: all, cpu: "350m", memory: "350Mi", want: []types.UID{"big-burstable", "burstable"}},
		{name: "a necessary Guaranteed victim spares the small Burstable pod", pods: all, memory: "550Mi", want: []types.UID{"big-burstable", "big-guaranteed"}},
		{name: "critical pods are not victims", pods: append([]*corev1.Pod{critical("other")}, all...), memory: "550Mi", want: []types.UID{"big-burstable", "big-guaranteed"}},
		{name: "only critical pods", pods: []*corev1.Pod{critical("other")}, cpu: "50m"},
		{name: "a non-critical pod does not preempt", pods: []*corev1.Pod{bigBurstable}, memory: "50Mi", notCritical: true},
		{name: "a shortfall of two resources", pods: []*corev1.Pod{newPod("cpu", resourceList("cpu", "1")), newPod("memory", resourceList("memory", "1Gi"))}, cpu: "1", memory: "1Gi", want: []types.UID{"cpu", "memory"}},
		{name: "one victim frees both resources", pods: []*corev1.Pod{newPod("cpu", resourceList("cpu", "1")), newPod("memory", resourceList("memory", "1Gi")), newPod("both", resourceList("cpu", "1", "memory", "1Gi"))}, cpu: "1", memory: "1Gi", want: []types.UID{"both"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPod("new", resourceList("cpu", "2", "memory", "2Gi"), priority(2_000_000_000))
			if tt.notCritical {
				p.Spec.Priority = new(int32(1_000_000_000))
			}
			admitted := admittedPods(tt.pods...)
			allocatable := totalRequests(append(admittedPods(tt.pods...), NewAdmittedPod(p, false)))
			for name, deficit := range map[corev1.ResourceName]string{"cpu": tt.cpu, "memory": tt.memory} {
				if deficit != "" {
					q := allocatable[name]
					q.Sub(resource.MustParse(deficit))
					allocatable[name] = q
				}
			}
			node := Node{Name: "edge", MaxPods: len(admitted) + 1 - tt.excessPods, Allocatable: allocatable}
			require.Equal(t, tt.cpu+tt.memory == "" && tt.excessPods == 0, checkResources(node, admitted, p) == nil)
			require.ElementsMatch(t, tt.want, PreemptionVictims(node, admitted, p))
		})
	}
}
