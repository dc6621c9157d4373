package admission

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	resourcehelper "k8s.io/component-helpers/resource"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons of the kubelet for pods that do not fit. Those of resources are OutOf and
// the name of the resource.
const (
	ReasonOutOfPods = "OutOfpods"
	ReasonAffinity  = "NodeAffinity"
	ReasonOS        = "PodOSSelectorNodeLabelDoesNotMatch"
	outOf           = "OutOf"
)

// Node is what pods are placed on.
type Node struct {
	Name        string
	Labels      map[string]string
	Allocatable corev1.ResourceList
	MaxPods     int
}

// Holder is a pod that holds something, until it has ended.
type Holder struct {
	Key      types.NamespacedName
	UID      types.UID
	Requests corev1.ResourceList
	Priority int32
	QoS      corev1.PodQOSClass
	Ports    []pod.HostPort
	// Leaving says that it is on its way out: soon there is more room.
	Leaving bool
}

// NewHolder describes a pod.
func NewHolder(p *corev1.Pod, leaving bool) Holder {
	return Holder{
		Key: pod.KeyOf(p), UID: p.UID, Requests: Requests(p), Priority: pod.Priority(p), QoS: qos.GetPodQOS(p), Leaving: leaving,
		Ports: scheduledPorts(p),
	}
}

// Requests returns what a pod asks for, with its overhead.
func Requests(p *corev1.Pod) corev1.ResourceList {
	return resourcehelper.PodRequests(p, resourcehelper.PodResourcesOptions{})
}

// Refusal says why a pod does not fit.
type Refusal struct {
	Reason  string
	Message string
	// ForRoom says that there may be room when other pods have ended.
	ForRoom bool
}

// OutOf reports whether a reason is one of room: that of a Refusal with ForRoom.
func OutOf(reason string) bool { return strings.HasPrefix(reason, outOf) }

// Judge returns why a pod may not start beside the holders, nil when it may.
func Judge(node Node, holders []Holder, p *corev1.Pod) *Refusal {
	if r := affinity(node, p); r != nil {
		return r
	}
	return room(node, holders, p)
}

// affinity compares the pod with the labels of the node.
func affinity(node Node, p *corev1.Pod) *Refusal {
	of := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node.Name, Labels: node.Labels}}
	match, err := nodeaffinity.GetRequiredNodeAffinity(p).Match(of)
	if match && err == nil {
		return nil
	}
	message := fmt.Sprintf("cannot start Pod %s: ", pod.KeyOf(p))
	r := &Refusal{Reason: ReasonAffinity}
	var missing []string
	hint := "; nodeLabels of the configuration sets them"
	for _, key := range slices.Sorted(maps.Keys(p.Spec.NodeSelector)) {
		if have, is := node.Labels[key]; is && have == p.Spec.NodeSelector[key] {
			continue
		}
		missing = append(missing, key+"="+p.Spec.NodeSelector[key])
		if ofMachine(key) {
			hint = "" // nobody can mend that
		}
		if key == corev1.LabelOSStable {
			r.Reason = ReasonOS
		}
	}
	switch {
	case err != nil:
		message += "spec.affinity.nodeAffinity cannot be read: " + err.Error()
		hint = ""
	case len(missing) > 0:
		message += fmt.Sprintf("spec.nodeSelector asks for %s, which node %s is not labelled with", strings.Join(missing, ", "), node.Name)
	default:
		message += fmt.Sprintf("spec.affinity.nodeAffinity asks for other labels than node %s has", node.Name)
	}
	if pod.FromCluster(p) {
		hint = "" // its labels come from the Node object
	}
	r.Message = message + hint
	return r
}

// ofMachine reports whether a label says what the machine is: no configuration sets
// those.
func ofMachine(label string) bool {
	return label == corev1.LabelOSStable || label == corev1.LabelArchStable || label == corev1.LabelHostname
}

// room compares what is left with what the pod asks for. The first resource that
// lacks, by name, is the reason; the message names all of them.
func room(node Node, holders []Holder, p *corev1.Pod) *Refusal {
	key := pod.KeyOf(p)
	lacks := missing(node, holders, Requests(p))
	if len(lacks) == 0 {
		return nil
	}
	if _, full := lacks[corev1.ResourcePods]; full {
		return &Refusal{
			Reason: ReasonOutOfPods, ForRoom: true,
			Message: fmt.Sprintf("cannot start Pod %s: maxPods is %d, and as many are there; it starts when one of them has ended",
				key, node.MaxPods),
		}
	}
	requests, forRoom := Requests(p), true
	var parts []string
	names := slices.Sorted(maps.Keys(lacks))
	for _, name := range names {
		want, has := requests[name], node.Allocatable[name]
		if want.Cmp(has) > 0 {
			forRoom = false
			parts = append(parts, fmt.Sprintf("%s: requested %s, the node has %s for pods", name, want.String(), amount(name, has)))
			continue
		}
		used := sum(holders, name)
		parts = append(parts, fmt.Sprintf("%s: requested %s, other pods hold %s of %s",
			name, want.String(), amount(name, used), amount(name, has)))
	}
	r := &Refusal{
		Reason: outOf + string(names[0]), ForRoom: forRoom,
		Message: fmt.Sprintf("cannot start Pod %s: %s", key, strings.Join(parts, "; ")),
	}
	if forRoom && !pod.FromCluster(p) {
		r.Message += "; it starts when there is room"
	}
	return r
}

// amount writes a quantity in the notation that people use for the resource.
func amount(name corev1.ResourceName, q resource.Quantity) string {
	if name == corev1.ResourceCPU {
		return resource.NewMilliQuantity(q.MilliValue(), resource.DecimalSI).String()
	}
	return resource.NewQuantity(q.Value(), resource.BinarySI).String()
}

// missing returns how much of each resource lacks for a pod with these requests,
// nothing when it fits. A resource that the pod does not ask for may be overcommitted
// by others.
func missing(node Node, holders []Holder, requests corev1.ResourceList) corev1.ResourceList {
	out := corev1.ResourceList{}
	if more := len(holders) + 1 - node.MaxPods; more > 0 {
		out[corev1.ResourcePods] = *resource.NewQuantity(int64(more), resource.DecimalSI)
	}
	for name, want := range requests {
		if want.IsZero() {
			continue
		}
		lack := sum(holders, name)
		lack.Add(want)
		lack.Sub(node.Allocatable[name])
		if lack.Sign() > 0 {
			out[name] = lack
		}
	}
	return out
}

func sum(holders []Holder, name corev1.ResourceName) (total resource.Quantity) {
	for i := range holders {
		total.Add(holders[i].Requests[name])
	}
	return total
}

// Reservation holds the larger of the requests of a pod and its successor. It has no UID, and cannot be preempted.
func Reservation(current, successor *corev1.Pod) Holder {
	h := Holder{Key: pod.KeyOf(current), Requests: Requests(current), Priority: math.MaxInt32, Ports: scheduledPorts(current)}
	for name, q := range Requests(successor) {
		if q.Cmp(h.Requests[name]) > 0 {
			h.Requests[name] = q
		}
	}
	return h
}
