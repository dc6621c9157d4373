package admission

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// PreemptionVictims returns the pods to preempt so that p fits, preferring lower QoS classes and then fewer pods. It returns none
// if p may not preempt, if terminating pods will free enough resources, or if preempting all candidates would not
// suffice.
func PreemptionVictims(node Node, admitted []AdmittedPod, p *corev1.Pod) []types.UID {
	if !pod.Critical(p) || (p.Spec.PreemptionPolicy != nil && *p.Spec.PreemptionPolicy == corev1.PreemptNever) {
		return nil
	}
	requests := Requests(p)
	var kept, candidates []AdmittedPod
	for _, h := range admitted {
		switch {
		case h.Terminating:
		case h.Priority < pod.Priority(p) && h.Priority < pod.CriticalPriority:
			candidates = append(candidates, h)
		default:
			kept = append(kept, h)
		}
	}
	if len(shortfall(node, kept, requests)) > 0 {
		return nil
	}
	victims := selectVictims(node, kept, candidates, requests, 1)
	if alternative := selectVictims(node, kept, candidates, requests, -1); compareVictims(alternative, victims) < 0 {
		victims = alternative
	}
	out := make([]types.UID, 0, len(victims))
	for _, h := range victims {
		out = append(out, h.UID)
	}
	slices.Sort(out)
	return out
}

// selectVictims starts with all candidates preempted, and reprieves as many as fit, highest QoS class and priority
// first. Among equals, a positive sign reprieves small pods first, which minimizes the number of victims. A negative
// sign reprieves large pods first, which minimizes the preempted resources.
func selectVictims(node Node, kept, candidates []AdmittedPod, requests corev1.ResourceList, sign int) (victims []AdmittedPod) {
	slices.SortFunc(candidates, func(a, b AdmittedPod) int {
		return cmp.Or(
			cmp.Compare(qosRank(b.QoS), qosRank(a.QoS)), cmp.Compare(b.Priority, a.Priority),
			sign*compareRequests(a.Requests, b.Requests), pod.CompareKeys(a.Key, b.Key), cmp.Compare(a.UID, b.UID))
	})
	for _, h := range candidates {
		if with := append(slices.Clip(kept), h); len(shortfall(node, with, requests)) == 0 {
			kept = with
		} else {
			victims = append(victims, h)
		}
	}
	return victims
}

func compareRequests(a, b corev1.ResourceList) int {
	return cmp.Or(cmp.Compare(a.Memory().Value(), b.Memory().Value()), cmp.Compare(a.Cpu().MilliValue(), b.Cpu().MilliValue()))
}

// compareVictims is negative if a is less disruptive than b: it has fewer pods per QoS class, starting with the
// highest, or else smaller requests.
func compareVictims(a, b []AdmittedPod) int {
	count := func(list []AdmittedPod, class int) (n int) {
		for _, h := range list {
			if qosRank(h.QoS) == class {
				n++
			}
		}
		return n
	}
	for class := qosRank(corev1.PodQOSGuaranteed); class >= 0; class-- {
		if d := cmp.Compare(count(a, class), count(b, class)); d != 0 {
			return d
		}
	}
	return compareRequests(totalRequests(a), totalRequests(b))
}

// qosRank orders QoS classes from BestEffort to Guaranteed.
func qosRank(class corev1.PodQOSClass) int {
	return slices.Index([]corev1.PodQOSClass{corev1.PodQOSBestEffort, corev1.PodQOSBurstable, corev1.PodQOSGuaranteed}, class)
}

func totalRequests(admitted []AdmittedPod) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceMemory: sumRequests(admitted, corev1.ResourceMemory), corev1.ResourceCPU: sumRequests(admitted, corev1.ResourceCPU),
	}
}
