package admission

import (
	"fmt"
	"maps"
	"slices"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	schedulinghelper "k8s.io/component-helpers/scheduling/corev1"

	"nodelet.dev/nodelet/internal/pod"
)

// The kubelet's reasons for rejections that only apply to cluster pods.
const (
	ReasonTaint = "TaintToleration"
	ReasonPorts = "NodePorts"
)

// InCluster returns the node as it applies to the cluster pod p: with the labels and extended resources of the Node
// object, which may be nil. A requested extended resource that the Node lacks is unlimited, as in the kubelet, because a
// scheduler extender may manage it for the whole cluster.
func (n Node) InCluster(object *corev1.Node, p *corev1.Pod) Node {
	var advertised corev1.ResourceList
	if object != nil {
		n.Labels, n.HasObjectLabels = object.Labels, true
		advertised = object.Status.Allocatable
	}
	allocatable := corev1.ResourceList{}
	maps.Copy(allocatable, n.Allocatable)
	for name := range Requests(p) {
		if !pod.ExtendedResource(name) {
			continue
		}
		amount, known := advertised[name]
		if !known {
			amount = resource.MustParse("1E")
		}
		allocatable[name] = amount
	}
	n.Allocatable = allocatable
	return n
}

// CheckTaints rejects a pod that does not tolerate a NoExecute taint. The other effects concern only the scheduler.
func CheckTaints(object *corev1.Node, p *corev1.Pod) *Rejection {
	if object == nil {
		return nil
	}
	noExecute := func(t *corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute }
	taint, found := schedulinghelper.FindMatchingUntoleratedTaint(logr.Discard(), object.Spec.Taints, p.Spec.Tolerations, noExecute, true)
	if !found {
		return nil
	}
	return &Rejection{
		Reason:  ReasonTaint,
		Message: fmt.Sprintf("spec.tolerations does not tolerate the node's taint %s", taint.ToString()),
	}
}

// CheckHostPorts rejects a pod whose host port another pod holds. A terminating pod does not count: the new pod's worker waits for it.
func CheckHostPorts(admitted []AdmittedPod, p *corev1.Pod) *Rejection {
	for _, port := range scheduledPorts(p) {
		for _, other := range admitted {
			if !other.Terminating && slices.ContainsFunc(other.Ports, port.Conflicts) {
				message := fmt.Sprintf("pod %s holds host port %s", other.Key, port)
				return &Rejection{Reason: ReasonPorts, Message: message}
			}
		}
	}
	return nil
}

// scheduledPorts returns the host ports that the scheduler counts, which excludes those of regular init containers.
// Rejecting a pod for any other port would make its controller recreate it in a loop.
func scheduledPorts(p *corev1.Pod) []pod.HostPort {
	spec := corev1.PodSpec{Containers: p.Spec.Containers}
	for i := range p.Spec.InitContainers {
		if c := &p.Spec.InitContainers[i]; pod.KindOf(&p.Spec, c.Name) == pod.KindSidecar {
			spec.InitContainers = append(spec.InitContainers, *c)
		}
	}
	return pod.HostPorts(&spec)
}
