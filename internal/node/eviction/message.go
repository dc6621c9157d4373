package eviction

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// The kubelet's annotations on eviction events.
const (
	annotationStarved        = "starved_resource"
	annotationContainers     = "offending_containers"
	annotationContainersUsed = "offending_containers_usage"
	annotationPod            = "offending_pod"
	annotationPodUsed        = "offending_pod_usage"
)

// Message returns the kubelet's eviction message.
func Message(t Threshold, r Reading, p Pod) string {
	s, starved := t.Signal, t.Signal.Resource()
	var b strings.Builder
	fmt.Fprintf(&b, "The node was low on resource: %s. Threshold quantity: %s, available: %s.",
		starved, s.formatQuantity(t.Below.Of(r.Capacity)), s.formatQuantity(r.Available))
	if o, is := p.podOverRequest(starved); is {
		fmt.Fprintf(&b, " Pod %s was using %s, request is %s, has larger consumption of %s.", o.name, o.used, o.requested, starved)
	}
	for _, o := range p.containersOverRequest(starved) {
		fmt.Fprintf(&b, " Container %s was using %s, request is %s, has larger consumption of %s.", o.name, o.used, o.requested, starved)
	}
	return b.String()
}

// Annotations returns the machine-readable form of Message.
func Annotations(s Signal, p Pod) map[string]string {
	starved := s.Resource()
	var names, used []string
	for _, o := range p.containersOverRequest(starved) {
		names, used = append(names, o.name), append(used, o.used)
	}
	out := map[string]string{
		annotationStarved: starved, annotationContainers: strings.Join(names, ","), annotationContainersUsed: strings.Join(used, ","),
	}
	if o, is := p.podOverRequest(starved); is {
		out[annotationPod], out[annotationPodUsed] = o.name, o.used
	}
	return out
}

// offender is a pod or container whose usage exceeds its request.
type offender struct{ name, used, requested string }

func offenderOf(name string, used int64, requested resource.Quantity) (offender, bool) {
	return offender{name, resource.NewQuantity(used, resource.BinarySI).String(), requested.String()}, used > requested.Value()
}

// podOverRequest reports whether a pod exceeds its pod-level memory request.
func (p *Pod) podOverRequest(starved string) (offender, bool) {
	if starved != string(corev1.ResourceMemory) || !resourcehelper.IsPodLevelResourcesSet(p.Pod) {
		return offender{}, false
	}
	requested, has := p.Pod.Spec.Resources.Requests[corev1.ResourceMemory]
	o, exceeds := offenderOf(p.Pod.Name, p.MemoryBytes, requested)
	return o, has && exceeds
}

// containersOverRequest returns the containers that exceed their requests. Ephemeral containers cannot have requests and are
// skipped.
func (p *Pod) containersOverRequest(starved string) []offender {
	var out []offender
	for i := range p.Containers {
		c := &p.Containers[i]
		var used int64
		switch starved {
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
		if o, exceeds := offenderOf(c.Name, used, spec.Resources.Requests[corev1.ResourceName(starved)]); exceeds {
			out = append(out, o)
		}
	}
	return out
}
