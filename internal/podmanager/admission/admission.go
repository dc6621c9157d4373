package admission

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	resourcehelper "k8s.io/component-helpers/resource"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// The kubelet's reasons for rejecting a pod. An insufficient resource is reported as "OutOf" followed by its name.
const (
	ReasonOutOfPods = "OutOfpods"
	ReasonAffinity  = "NodeAffinity"
	ReasonOS        = "PodOSSelectorNodeLabelDoesNotMatch"
	outOfPrefix     = "OutOf"
)

// Node holds the labels and capacity that pods are checked against.
type Node struct {
	Name        string
	Labels      map[string]string
	Allocatable corev1.ResourceList
	MaxPods     int
	// HasObjectLabels means that Labels are those of the cluster's Node object, and not the configured ones.
	HasObjectLabels bool
	// AsKubelet makes the bare Pods of manifests static pods, which are critical.
	AsKubelet bool
}

// AdmittedPod is a pod that holds node resources until it has terminated.
type AdmittedPod struct {
	Key      types.NamespacedName
	UID      types.UID
	Requests corev1.ResourceList
	Priority int32
	QoS      corev1.PodQOSClass
	Ports    []pod.HostPort
	// BareManifest is the result of [pod.IsBareManifest].
	BareManifest bool
	// Terminating means that the pod is about to release its resources.
	Terminating bool
}

// NewAdmittedPod returns the resources and ports that a pod holds.
func NewAdmittedPod(p *corev1.Pod, terminating bool) AdmittedPod {
	return AdmittedPod{
		Key: pod.KeyOf(p), UID: p.UID, Requests: Requests(p), Priority: pod.Priority(p), QoS: qos.GetPodQOS(p), Terminating: terminating,
		Ports: scheduledPorts(p), BareManifest: pod.IsBareManifest(p),
	}
}

// Requests returns the total requests of a pod, including its overhead.
func Requests(p *corev1.Pod) corev1.ResourceList {
	return resourcehelper.PodRequests(p, resourcehelper.PodResourcesOptions{})
}

// Rejection explains why a pod is not admitted.
type Rejection struct {
	Reason  string
	Message string
	// Awaited is the missing PriorityClass, if that is the reason.
	Awaited pod.Awaited
	// MayFitLater means that the pod may fit after other pods have terminated.
	MayFitLater bool
}

// IsOutOfResource reports whether a reason denotes an insufficient resource.
func IsOutOfResource(reason string) bool { return strings.HasPrefix(reason, outOfPrefix) }

// Admit returns why a pod cannot start alongside the admitted pods, or nil if it can.
func Admit(node Node, admitted []AdmittedPod, p *corev1.Pod) *Rejection {
	if rejection := checkAffinity(node, p); rejection != nil {
		return rejection
	}
	return checkResources(node, admitted, p)
}

// checkAffinity matches the pod's node selector and affinity against the node's labels.
func checkAffinity(node Node, p *corev1.Pod) *Rejection {
	object := &corev1.Node{Name: node.Name, Labels: node.Labels}
	match, err := nodeaffinity.GetRequiredNodeAffinity(p).Match(object)
	if match && err == nil {
		return nil
	}
	reason := ReasonAffinity
	labelsConfigurable := !pod.FromCluster(p) && !node.HasObjectLabels
	var missing []string
	for _, key := range slices.Sorted(maps.Keys(p.Spec.NodeSelector)) {
		want := p.Spec.NodeSelector[key]
		if have, found := node.Labels[key]; found && have == want {
			continue
		}
		missing = append(missing, key+"="+want)
		if isBuiltinLabel(key) {
			labelsConfigurable = false
		}
		if key == corev1.LabelOSStable {
			reason = ReasonOS
		}
	}
	var message string
	switch {
	case err != nil:
		message = "spec.affinity.nodeAffinity is invalid: " + err.Error()
	case len(missing) > 0:
		message = fmt.Sprintf("spec.nodeSelector requires %s, which node %s does not have", strings.Join(missing, ", "), node.Name)
	default:
		message = fmt.Sprintf("spec.affinity.nodeAffinity does not match the labels of node %s", node.Name)
	}
	if err == nil && labelsConfigurable {
		message += "; add labels with nodeLabels in the configuration"
	}
	return &Rejection{Reason: reason, Message: message}
}

// isBuiltinLabel reports whether a label is derived from the host and cannot be configured.
func isBuiltinLabel(label string) bool {
	return label == corev1.LabelOSStable || label == corev1.LabelArchStable || label == corev1.LabelHostname
}

// checkResources compares the pod's requests with the free resources. The reason names the first insufficient resource
// in alphabetical order, and the message all of them.
func checkResources(node Node, admitted []AdmittedPod, p *corev1.Pod) *Rejection {
	requests := Requests(p)
	insufficient := shortfall(node, admitted, requests)
	if len(insufficient) == 0 {
		return nil
	}
	if _, full := insufficient[corev1.ResourcePods]; full {
		return &Rejection{
			Reason: ReasonOutOfPods, MayFitLater: true,
			Message: fmt.Sprintf("the node has reached maxPods (%d); it starts when another pod terminates", node.MaxPods),
		}
	}
	mayFitLater := true
	var parts []string
	names := slices.Sorted(maps.Keys(insufficient))
	for _, name := range names {
		want := requests[name]
		allocatable := node.Allocatable[name]
		if want.Cmp(allocatable) > 0 {
			mayFitLater = false // not even on an empty node
			parts = append(parts, fmt.Sprintf("%s: requested %s, the node has %s for pods", name, want.String(), formatAmount(name, allocatable)))
			continue
		}
		used := sumRequests(admitted, name)
		parts = append(parts, fmt.Sprintf("%s: requested %s, other pods hold %s of %s",
			name, want.String(), formatAmount(name, used), formatAmount(name, allocatable)))
	}
	rejection := &Rejection{
		Reason: outOfPrefix + string(names[0]), MayFitLater: mayFitLater,
		Message: strings.Join(parts, "; "),
	}
	if mayFitLater && !pod.FromCluster(p) { // a rejected cluster pod fails, and its controller replaces it
		rejection.Message += "; it starts when enough resources are free"
	}
	return rejection
}

// formatAmount formats a capacity or a total, rounding sizes to a readable unit. Requests are printed exactly instead, so that
// one that is slightly too large does not look equal to the capacity.
func formatAmount(name corev1.ResourceName, q resource.Quantity) string {
	if _, huge := pod.HugePageSize(name); huge || name == corev1.ResourceMemory || name == corev1.ResourceEphemeralStorage {
		return printable.Bytes(q.Value())
	}
	if name == corev1.ResourceCPU {
		return resource.NewMilliQuantity(q.MilliValue(), resource.DecimalSI).String()
	}
	return q.String()
}

// shortfall returns the missing amount of each resource for the given requests. It ignores resources that are not
// requested, which may be overcommitted.
func shortfall(node Node, admitted []AdmittedPod, requests corev1.ResourceList) corev1.ResourceList {
	out := corev1.ResourceList{}
	if excessPods := len(admitted) + 1 - node.MaxPods; excessPods > 0 {
		out[corev1.ResourcePods] = *resource.NewQuantity(int64(excessPods), resource.DecimalSI)
	}
	for name, want := range requests {
		if want.IsZero() {
			continue
		}
		deficit := sumRequests(admitted, name)
		deficit.Add(want)
		deficit.Sub(node.Allocatable[name])
		if deficit.Sign() > 0 {
			out[name] = deficit
		}
	}
	return out
}

func sumRequests(admitted []AdmittedPod, name corev1.ResourceName) (total resource.Quantity) {
	for i := range admitted {
		total.Add(admitted[i].Requests[name])
	}
	return total
}

// Reservation holds the larger of the requests of a pod and its replacement. Between the two, no other pod can take
// their resources. It has no UID, and cannot be preempted.
func Reservation(current, successor *corev1.Pod) AdmittedPod {
	reserved := AdmittedPod{Key: pod.KeyOf(current), Requests: Requests(current), Priority: math.MaxInt32, Ports: scheduledPorts(current)}
	for name, want := range Requests(successor) {
		if want.Cmp(reserved.Requests[name]) > 0 {
			reserved.Requests[name] = want
		}
	}
	return reserved
}
