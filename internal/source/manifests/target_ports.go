package manifests

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// noteTargetPorts adds a note for each Service that moves to the port of a new template. The old pods lose their traffic at
// once, and do not get it back by a rollback.
func (p *Plan) noteTargetPorts() {
	installed := map[Ref]objects.Object{}
	for _, o := range p.Installed {
		installed[refOf(o)] = o
	}
	for _, service := range objects.OfType[*corev1.Service](p.Inputs) {
		before, exists := installed[refOf(service)].(*corev1.Service)
		if !exists || len(service.Spec.Selector) == 0 {
			continue
		}
		for _, o := range filter(p.Inputs, isWorkload) {
			old := apis.TemplateOf(installed[refOf(o)])
			if old == nil || o.GetNamespace() != service.Namespace || apiequality.Semantic.DeepEqual(old, apis.TemplateOf(o)) ||
				!labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(old.Labels)) {
				continue
			}
			if port := movedPort(before, service, &old.Spec); port != nil {
				p.Notes = append(p.Notes, fmt.Sprintf("%s: targetPort changes to %s together with the template of %s, so the old pods "+
					"stop serving at once, also after a rollback; to avoid that, first release a named port, and make that the targetPort",
					refOf(service), port.TargetPort.String(), refOf(o)))
			}
		}
	}
}

// movedPort returns a port of the new Service that no longer reaches the same port of an old pod, or nil.
func movedPort(before, after *corev1.Service, oldPod *corev1.PodSpec) *corev1.ServicePort {
	oldPorts := portsOf(before)
	for _, port := range portsOf(after) {
		i := slices.IndexFunc(oldPorts, func(old corev1.ServicePort) bool {
			return old.Protocol == port.Protocol && (old.Port == port.Port || old.Name == port.Name)
		})
		if i < 0 {
			continue
		}
		if was := resolvePort(oldPod, oldPorts[i].TargetPort); was != 0 && resolvePort(oldPod, port.TargetPort) != was {
			return &port
		}
	}
	return nil
}

// portsOf returns the ports of a Service with their defaults.
func portsOf(s *corev1.Service) []corev1.ServicePort {
	full, _ := apis.DefaultObject(s).(*corev1.Service)
	return full.Spec.Ports
}

// resolvePort returns the number of a target port in a pod, or 0 if the pod has no port of that name.
func resolvePort(spec *corev1.PodSpec, target intstr.IntOrString) int32 {
	for c := range pod.Containers(spec) {
		for _, port := range c.Ports {
			if target.Type == intstr.String && port.Name == target.StrVal {
				return port.ContainerPort
			}
		}
	}
	return target.IntVal
}
