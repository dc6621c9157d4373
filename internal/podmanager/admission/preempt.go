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
	if !mayPreempt(node, p) {
		return nil
	}
	requests := Requests(p)
	var kept, candidates []AdmittedPod
	for _, other := range admitted {
		switch {
		case other.Terminating:
			// Its resources count as free, so that p does not preempt more pods while its victims terminate.
		case !node.isCritical(other):
			candidates = append(candidates, other)
		default:
			kept = append(kept, other)
		}
	}
	if !fits(node, kept, requests) {
		return nil // preempting would stop pods in vain
	}
	// Neither order is always the better one, so try both.
	victims := selectVictims(node, kept, candidates, requests, smallFirst)
	if alternative := selectVictims(node, kept, candidates, requests, largeFirst); compareVictims(alternative, victims) < 0 {
		victims = alternative
	}
	uids := make([]types.UID, 0, len(victims))
	for _, victim := range victims {
		uids = append(uids, victim.UID)
	}
	slices.Sort(uids)
	return uids
}

// mayPreempt reports whether a pod can preempt others. As in the kubelet, only a critical pod can.
func mayPreempt(node Node, p *corev1.Pod) bool {
	optsOut := p.Spec.PreemptionPolicy != nil && *p.Spec.PreemptionPolicy == corev1.PreemptNever
	return node.isCritical(NewAdmittedPod(p, false)) && !optsOut
}

// isCritical reports whether a pod is static or has a system-critical priority.
func (n Node) isCritical(p AdmittedPod) bool {
	return n.AsKubelet && p.BareManifest || p.Priority >= pod.CriticalPriority
}

func fits(node Node, admitted []AdmittedPod, requests corev1.ResourceList) bool {
	return len(shortfall(node, admitted, requests)) == 0
}

// reprieveOrder is the order in which candidates of the same QoS class and priority are spared. Its value is the sign
// of the comparison of their requests.
type reprieveOrder int

const (
	smallFirst reprieveOrder = 1  // minimizes the number of victims
	largeFirst reprieveOrder = -1 // minimizes the preempted resources
)

// selectVictims starts with all candidates preempted, and reprieves as many as fit, highest QoS class and priority
// first.
func selectVictims(node Node, kept, candidates []AdmittedPod, requests corev1.ResourceList, order reprieveOrder) (victims []AdmittedPod) {
	slices.SortFunc(candidates, func(a, b AdmittedPod) int {
		return cmp.Or(
			cmp.Compare(qosRank(b.QoS), qosRank(a.QoS)),
			cmp.Compare(b.Priority, a.Priority),
			int(order)*compareRequests(a.Requests, b.Requests),
			pod.CompareKeys(a.Key, b.Key),
			cmp.Compare(a.UID, b.UID),
		)
	})
	for _, candidate := range candidates {
		withCandidate := append(slices.Clip(kept), candidate)
		if fits(node, withCandidate, requests) {
			kept = withCandidate
		} else {
			victims = append(victims, candidate)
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
		for _, victim := range list {
			if qosRank(victim.QoS) == class {
				n++
			}
		}
		return n
	}
	for class := qosRank(corev1.PodQOSGuaranteed); class >= 0; class-- {
		if order := cmp.Compare(count(a, class), count(b, class)); order != 0 {
			return order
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
