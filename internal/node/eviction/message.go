package eviction

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// The annotations of the event that tells of an eviction, as the kubelet names them.
const (
	annotationStarved        = "starved_resource"
	annotationContainers     = "offending_containers"
	annotationContainersUsed = "offending_containers_usage"
	annotationPod            = "offending_pod"
	annotationPodUsed        = "offending_pod_usage"
)

// Message says why a pod gives way, in the kubelet's words.
func Message(t Threshold, r Reading, p Pod) string {
	s, what := t.Signal, t.Signal.Resource()
	var b strings.Builder
	fmt.Fprintf(&b, "The node was low on resource: %s. Threshold quantity: %s, available: %s.",
		what, s.text(t.Below.of(r.Capacity)), s.text(r.Available))
	if o, is := p.offends(what); is {
		fmt.Fprintf(&b, " Pod %s was using %s, request is %s, has larger consumption of %s.", o.name, o.used, o.asked, what)
	}
	for _, o := range p.offenders(what) {
		fmt.Fprintf(&b, " Container %s was using %s, request is %s, has larger consumption of %s.", o.name, o.used, o.asked, what)
	}
	return b.String()
}

// Annotations tell programs what Message tells people.
func Annotations(s Signal, p Pod) map[string]string {
	what := s.Resource()
	var names, used []string
	for _, o := range p.offenders(what) {
		names, used = append(names, o.name), append(used, o.used)
	}
	out := map[string]string{
		annotationStarved: what, annotationContainers: strings.Join(names, ","), annotationContainersUsed: strings.Join(used, ","),
	}
	if o, is := p.offends(what); is {
		out[annotationPod], out[annotationPodUsed] = o.name, o.used
	}
	return out
}

// offender is who uses more than it asked for.
type offender struct{ name, used, asked string }

func offenderOf(name string, used int64, asked resource.Quantity) (offender, bool) {
	return offender{name, resource.NewQuantity(used, resource.BinarySI).String(), asked.String()}, used > asked.Value()
}

// offends tells of a pod that asks for memory as a whole.
func (p *Pod) offends(what string) (offender, bool) {
	if what != string(corev1.ResourceMemory) || !resourcehelper.IsPodLevelResourcesSet(p.Pod) {
		return offender{}, false
	}
	asked, has := p.Pod.Spec.Resources.Requests[corev1.ResourceMemory]
	o, more := offenderOf(p.Pod.Name, p.MemoryBytes, asked)
	return o, has && more
}

// offenders are the containers that use more of a resource than they asked for. Those for
// a look into the pod can ask for nothing, and are not blamed for it.
func (p *Pod) offenders(what string) []offender {
	var out []offender
	for i := range p.Containers {
		c := &p.Containers[i]
		var used int64
		switch what {
		case string(corev1.ResourceMemory):
			used = c.MemoryBytes
		case string(corev1.ResourceEphemeralStorage):
			used = c.RootFS.Bytes + c.Logs.Bytes
		default:
			continue
		}
		spec, kind := pod.Find(&p.Pod.Spec, c.Name)
		if spec == nil || kind == pod.KindEphemeral {
			continue
		}
		if o, more := offenderOf(c.Name, used, spec.Resources.Requests[corev1.ResourceName(what)]); more {
			out = append(out, o)
		}
	}
	return out
}
