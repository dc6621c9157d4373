package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
)

// TestPreemptionRows: the kubelet's list on who ends for a critical pod. The
// node is as big as its pods need it, less what is said to lack.
func TestPreemptionRows(t *testing.T) {
	small, big := list("cpu", "100m", "memory", "100Mi"), list("cpu", "300m", "memory", "300Mi")
	free, burstable, bigBurstable := newPod("free", nil), newPod("burstable", small), newPod("big-burstable", big)
	guaranteed, bigGuaranteed := newPod("guaranteed", small, limited), newPod("big-guaranteed", big, limited)
	critical := func(name string) *corev1.Pod { return newPod(name, small, priority(2_000_000_000)) }
	all := []*corev1.Pod{free, burstable, bigBurstable, guaranteed, bigGuaranteed}
	for _, tt := range []struct {
		name        string
		pods        []*corev1.Pod
		cpu, memory string // what lacks
		places      int
		want        []types.UID
		lesser      bool // the pod to start is not critical
	}{
		{name: "nothing lacks", pods: all},
		{name: "nobody is there", cpu: "50m"},
		{name: "one gives just what lacks", pods: []*corev1.Pod{burstable}, cpu: "100m", memory: "100Mi", want: []types.UID{"burstable"}},
		{name: "more lacks than anybody gives", pods: []*corev1.Pod{burstable}, cpu: "150m", memory: "150Mi"},
		{name: "one that asks for nothing gives nothing", pods: []*corev1.Pod{free}, cpu: "50m"},
		{name: "a place, of one that asks for nothing", pods: []*corev1.Pod{burstable, free}, places: 1, want: []types.UID{"free"}},
		{name: "a place, of a burstable one", pods: []*corev1.Pod{guaranteed, burstable}, places: 1, want: []types.UID{"burstable"}},
		{name: "two places", pods: []*corev1.Pod{guaranteed, burstable, free}, places: 2, want: []types.UID{"burstable", "free"}},
		{name: "the small one when it is enough", pods: []*corev1.Pod{free, bigBurstable, burstable}, cpu: "100m", memory: "100Mi", want: []types.UID{"burstable"}},
		{name: "the big one when it is not", pods: []*corev1.Pod{free, burstable, bigBurstable}, cpu: "150m", memory: "150Mi", want: []types.UID{"big-burstable"}},
		{name: "both", pods: all, cpu: "350m", memory: "350Mi", want: []types.UID{"big-burstable", "burstable"}},
		{name: "a guaranteed one when it must be, and then not the small burstable one", pods: all, memory: "550Mi", want: []types.UID{"big-burstable", "big-guaranteed"}},
		{name: "never a critical one", pods: append([]*corev1.Pod{critical("other")}, all...), memory: "550Mi", want: []types.UID{"big-burstable", "big-guaranteed"}},
		{name: "when there is none but critical ones", pods: []*corev1.Pod{critical("other")}, cpu: "50m"},
		{name: "for one that is not critical", pods: []*corev1.Pod{bigBurstable}, memory: "50Mi", lesser: true},
		{name: "of two resources, what each lacks", pods: []*corev1.Pod{newPod("cpu", list("cpu", "1")), newPod("memory", list("memory", "1Gi"))}, cpu: "1", memory: "1Gi", want: []types.UID{"cpu", "memory"}},
		{name: "of two resources, one that gives both", pods: []*corev1.Pod{newPod("cpu", list("cpu", "1")), newPod("memory", list("memory", "1Gi")), newPod("both", list("cpu", "1", "memory", "1Gi"))}, cpu: "1", memory: "1Gi", want: []types.UID{"both"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPod("new", list("cpu", "2", "memory", "2Gi"), priority(2_000_000_000))
			if tt.lesser {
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
			require.Equal(t, tt.cpu+tt.memory == "" && tt.places == 0, room(node, holders, p) == nil)
			require.ElementsMatch(t, tt.want, Victims(node, holders, p))
		})
	}
}
