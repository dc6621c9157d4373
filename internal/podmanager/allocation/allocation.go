package allocation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	resourcehelper "k8s.io/component-helpers/resource"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// Amounts are resources of which there is only so much.
type Amounts struct {
	MilliCPU int64 // thousandths of a core
	Memory   int64 // bytes
}

// AmountsOf reads a list of resources.
func AmountsOf(list corev1.ResourceList) Amounts {
	return Amounts{MilliCPU: list.Cpu().MilliValue(), Memory: list.Memory().Value()}
}

// Requested returns what a pod asks for, with its overhead.
func Requested(p *corev1.Pod) Amounts {
	return AmountsOf(resourcehelper.PodRequests(p, resourcehelper.PodResourcesOptions{}))
}

// Holder is a pod that holds what it was granted, until it has ended.
type Holder struct {
	UID     types.UID
	Granted Amounts
}

// Request asks for other sizes of a pod.
type Request struct {
	UID      types.UID
	Key      types.NamespacedName
	Granted  Amounts // what it holds
	Wanted   Amounts
	Priority int32
	QoS      corev1.PodQOSClass
	// Since is when it was first asked for.
	Since pod.Timestamp
}

// NewRequest asks for the sizes of wanted in place of those of granted.
func NewRequest(granted, wanted *corev1.Pod, since pod.Timestamp) Request {
	r := Request{
		UID: granted.UID, Key: pod.KeyOf(granted), QoS: qos.GetPodQOS(granted), Since: since,
		Granted: Requested(granted), Wanted: Requested(wanted), Priority: pod.Priority(wanted),
	}
	return r
}

// Verdict is the answer to a request. An empty reason means that it is granted.
type Verdict struct {
	UID     types.UID
	Reason  string // pod.ResizeDeferred or pod.ResizeInfeasible
	Message string
}

// Decide answers requests in the order in which they are granted. What one of
// them is granted, those after it find taken.
func Decide(node Amounts, holders []Holder, requests []Request) []Verdict {
	var used Amounts
	for _, h := range holders {
		used.MilliCPU += h.Granted.MilliCPU
		used.Memory += h.Granted.Memory
	}
	verdicts := make([]Verdict, 0, len(requests))
	for _, r := range slices.SortedStableFunc(slices.Values(requests), Compare) {
		v := decide(node, used, r)
		if v.Reason == "" {
			used.MilliCPU += r.Wanted.MilliCPU - r.Granted.MilliCPU
			used.Memory += r.Wanted.Memory - r.Granted.Memory
		}
		verdicts = append(verdicts, v)
	}
	return verdicts
}

// decide answers one request beside what is used, its own pod included.
func decide(node, used Amounts, r Request) Verdict {
	var never, notNow []string
	look := func(name corev1.ResourceName, text func(int64) string, node, used, granted, wanted int64) {
		switch free := node - (used - granted); {
		case wanted <= granted:
		case wanted > node:
			never = append(never, fmt.Sprintf("%s: requested %s, the node has %s", name, text(wanted), text(node)))
		case wanted > free:
			notNow = append(notNow, fmt.Sprintf("%s: requested %s, other pods hold %s of %s", name, text(wanted), text(used-granted), text(node)))
		}
	}
	look(corev1.ResourceCPU, cpuText, node.MilliCPU, used.MilliCPU, r.Granted.MilliCPU, r.Wanted.MilliCPU)
	look(corev1.ResourceMemory, memoryText, node.Memory, used.Memory, r.Granted.Memory, r.Wanted.Memory)
	switch {
	case len(never) > 0:
		return Verdict{UID: r.UID, Reason: pod.ResizeInfeasible, Message: "The node is too small: " + strings.Join(never, "; ")}
	case len(notNow) > 0:
		return Verdict{UID: r.UID, Reason: pod.ResizeDeferred, Message: "The node has no room now: " + strings.Join(notNow, "; ")}
	}
	return Verdict{UID: r.UID}
}

func cpuText(n int64) string    { return resource.NewMilliQuantity(n, resource.DecimalSI).String() }
func memoryText(n int64) string { return resource.NewQuantity(n, resource.BinarySI).String() }

// grows reports whether a request asks for more of anything.
func (r Request) grows() bool {
	return r.Wanted.MilliCPU > r.Granted.MilliCPU || r.Wanted.Memory > r.Granted.Memory
}

// Compare orders requests: those that only give up something come first, then
// those of pods with a higher priority, of a better class, and that have waited
// for longer. Names break ties, so that no two are equal.
func Compare(a, b Request) int {
	return cmp.Or(
		compareBool(a.grows(), b.grows()),
		cmp.Compare(b.Priority, a.Priority),
		cmp.Compare(rank(a.QoS), rank(b.QoS)),
		compareStamps(a.Since, b.Since),
		pod.CompareKeys(a.Key, b.Key),
		cmp.Compare(a.UID, b.UID),
	)
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func rank(class corev1.PodQOSClass) int {
	return slices.Index([]corev1.PodQOSClass{corev1.PodQOSGuaranteed, corev1.PodQOSBurstable, corev1.PodQOSBestEffort}, class)
}

// compareStamps orders by wall time alone: the order must be one order, and
// timestamps of different boots are comparable in pairs only by their walls.
func compareStamps(a, b pod.Timestamp) int { return a.Wall.Compare(b.Wall) }
