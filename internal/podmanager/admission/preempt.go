package admission

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Victims returns the pods that have to go for one that does not fit for want of
// room: none when it may not preempt, when those that are leaving already
// make enough room, or when all that it may take would not be enough. They are of the
// cheapest classes that do, and as few as possible.
func Victims(node Node, holders []Holder, p *corev1.Pod) []types.UID {
	if !pod.Critical(p) || (p.Spec.PreemptionPolicy != nil && *p.Spec.PreemptionPolicy == corev1.PreemptNever) {
		return nil
	}
	requests := Requests(p)
	var kept, may []Holder
	for _, h := range holders {
		switch {
		case h.Leaving:
		case h.Priority < pod.Priority(p) && h.Priority < pod.CriticalPriority:
			may = append(may, h)
		default:
			kept = append(kept, h)
		}
	}
	if len(missing(node, kept, requests)) > 0 {
		return nil
	}
	small := spare(node, kept, may, requests, 1)
	if big := spare(node, kept, may, requests, -1); compareVictims(big, small) < 0 {
		small = big
	}
	out := make([]types.UID, 0, len(small))
	for _, h := range small {
		out = append(out, h.UID)
	}
	slices.Sort(out)
	return out
}

// spare lets all go who may, and then stay who need not go: the dearest first, and of
// equals the small ones or, with a negative sign, the big ones. The small ones leave
// few to go, the big ones leave little to go. It returns the others.
func spare(node Node, kept, may []Holder, requests corev1.ResourceList, sign int) (victims []Holder) {
	slices.SortFunc(may, func(a, b Holder) int {
		return cmp.Or(
			cmp.Compare(cost(b.QoS), cost(a.QoS)), cmp.Compare(b.Priority, a.Priority),
			sign*compareRequests(a.Requests, b.Requests), pod.CompareKeys(a.Key, b.Key), cmp.Compare(a.UID, b.UID))
	})
	for _, h := range may {
		if with := append(slices.Clip(kept), h); len(missing(node, with, requests)) == 0 {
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

// compareVictims is negative when a is the smaller harm: fewer pods of the dearer
// classes, then fewer pods, then smaller ones.
func compareVictims(a, b []Holder) int {
	count := func(list []Holder, class int) (n int) {
		for _, h := range list {
			if cost(h.QoS) == class {
				n++
			}
		}
		return n
	}
	for class := cost(corev1.PodQOSGuaranteed); class >= 0; class-- {
		if d := cmp.Compare(count(a, class), count(b, class)); d != 0 {
			return d
		}
	}
	return compareRequests(totalRequests(a), totalRequests(b))
}

// cost orders classes by how bad it is to end one of their pods.
func cost(class corev1.PodQOSClass) int {
	return slices.Index([]corev1.PodQOSClass{corev1.PodQOSBestEffort, corev1.PodQOSBurstable, corev1.PodQOSGuaranteed}, class)
}

func totalRequests(holders []Holder) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceMemory: sum(holders, corev1.ResourceMemory), corev1.ResourceCPU: sum(holders, corev1.ResourceCPU),
	}
}
