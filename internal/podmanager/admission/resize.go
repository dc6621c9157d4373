package admission

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// Amounts holds the resources that can be resized.
type Amounts struct {
	MilliCPU int64 // thousandths of a core
	Memory   int64 // bytes
}

// AmountsOf reads a list of resources.
func AmountsOf(list corev1.ResourceList) Amounts {
	return Amounts{MilliCPU: list.Cpu().MilliValue(), Memory: list.Memory().Value()}
}

// Resize is a request to change the resources of a running pod.
type Resize struct {
	UID      types.UID
	Key      types.NamespacedName
	Granted  Amounts // what it holds
	Wanted   Amounts
	Priority int32
	QoS      corev1.PodQOSClass
	// Since is when it was first asked for.
	Since pod.Timestamp
}

// NewResize asks for the sizes of wanted in place of those of granted.
func NewResize(granted, wanted *corev1.Pod, since pod.Timestamp) Resize {
	return Resize{
		UID: granted.UID, Key: pod.KeyOf(granted), QoS: qos.GetPodQOS(granted), Since: since,
		Granted: AmountsOf(Requests(granted)), Wanted: AmountsOf(Requests(wanted)), Priority: pod.Priority(wanted),
	}
}

// Verdict is the answer to a request. An empty reason means that it is granted.
type Verdict struct {
	UID     types.UID
	Reason  string // pod.ResizeDeferred or pod.ResizeInfeasible
	Message string
}

// GrantResizes grants each request entirely or not at all, and returns the verdicts in the order of granting. Only growth
// needs room, so a pod can shrink on an overcommitted node.
func GrantResizes(node Amounts, holders []Holder, requests []Resize) []Verdict {
	var used Amounts
	for _, h := range holders {
		used.MilliCPU += h.Requests.Cpu().MilliValue()
		used.Memory += h.Requests.Memory().Value()
	}
	verdicts := make([]Verdict, 0, len(requests))
	for _, r := range slices.SortedStableFunc(slices.Values(requests), compareResizes) {
		v := decideResize(node, used, r)
		if v.Reason == "" {
			used.MilliCPU += r.Wanted.MilliCPU - r.Granted.MilliCPU
			used.Memory += r.Wanted.Memory - r.Granted.Memory
		}
		verdicts = append(verdicts, v)
	}
	return verdicts
}

// decideResize answers one request beside what is used, its own pod included.
func decideResize(node, used Amounts, r Resize) Verdict {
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
func (r Resize) grows() bool {
	return r.Wanted.MilliCPU > r.Granted.MilliCPU || r.Wanted.Memory > r.Granted.Memory
}

// compareResizes orders requests: those that only give up something come first, then
// those of pods with a higher priority, of a better class, and that have waited
// for longer. Names break ties, so that no two are equal.
func compareResizes(a, b Resize) int {
	return cmp.Or(
		compareBool(a.grows(), b.grows()),
		cmp.Compare(b.Priority, a.Priority),
		cmp.Compare(cost(b.QoS), cost(a.QoS)),
		a.Since.Wall.Compare(b.Since.Wall), // only wall times are totally ordered across boots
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
