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

// noteServiceChanges adds a note for each Service that changes together with a template, and leaves the old pods behind. They
// lose their traffic at once, and do not get it back by a rollback.
func (p *Plan) noteServiceChanges() {
	installed := map[Ref]objects.Object{}
	for _, o := range p.Installed {
		installed[refOf(o)] = o
	}
	edits := p.templateEdits(installed)
	for _, service := range objects.OfType[*corev1.Service](p.Inputs) {
		before, exists := installed[refOf(service)].(*corev1.Service)
		if !exists {
			continue
		}
		candidates := slices.Concat(edits.candidatesOf(before), edits.candidatesOf(service))
		slices.Sort(candidates)
		for _, i := range slices.Compact(candidates) {
			ref := refOf(p.Inputs[i])
			if change, remedy := cutsOff(before, service, apis.TemplateOf(installed[ref]), apis.TemplateOf(p.Inputs[i])); change != "" {
				p.Notes = append(p.Notes, fmt.Sprintf("%s: %s together with the template of %s, so the old pods "+
					"stop serving at once, also after a rollback; to avoid that, %s", refOf(service), change, ref, remedy))
			}
		}
	}
}

// newTemplates returns [Plan.NewTemplates].
func newTemplates(installed, inputs []objects.Object) map[Ref]bool {
	old, changed := map[Ref]*corev1.PodTemplateSpec{}, map[Ref]bool{}
	for _, o := range installed {
		old[refOf(o)] = apis.TemplateOf(o)
	}
	for _, o := range inputs {
		if before := old[refOf(o)]; before != nil && !apiequality.Semantic.DeepEqual(before, apis.TemplateOf(o)) {
			changed[refOf(o)] = true
		}
	}
	return changed
}

type podLabel struct{ namespace, key, value string }

// editsByLabel has the indexes in Plan.Inputs of the workloads whose templates change, by each label of their old pods.
type editsByLabel map[podLabel][]int

func (p *Plan) templateEdits(installed map[Ref]objects.Object) editsByLabel {
	edits := editsByLabel{}
	for i, o := range p.Inputs {
		if !p.NewTemplates[refOf(o)] {
			continue
		}
		for key, value := range apis.TemplateOf(installed[refOf(o)]).Labels {
			label := podLabel{o.GetNamespace(), key, value}
			edits[label] = append(edits[label], i)
		}
	}
	return edits
}

// candidatesOf returns the workloads whose old pods a Service may select. It goes by the rarest label of the selector, because all
// workloads of a chart share some labels.
func (e editsByLabel) candidatesOf(s *corev1.Service) (fewest []int) {
	for key, value := range s.Spec.Selector {
		switch found := e[podLabel{s.Namespace, key, value}]; {
		case len(found) == 0:
			return nil
		case fewest == nil || len(found) < len(fewest):
			fewest = found
		}
	}
	return fewest
}

// cutsOff describes the change with which a Service leads to the next template and no longer to the old one. It may be "".
func cutsOff(before, after *corev1.Service, old, next *corev1.PodTemplateSpec) (change, remedy string) {
	switch port := movedPort(before, after, &old.Spec); {
	case selects(after, old) && port != nil:
		return "targetPort changes to " + port.TargetPort.String(), "first release a named port, and make that the targetPort"
	case selects(before, old) && !selects(after, old) && selects(after, next):
		return "the selector changes", "first release a label that both versions have, and select that"
	}
	return "", ""
}

// selects reports whether the selector of a Service matches the pods of a template. It ignores namespaces.
func selects(s *corev1.Service, template *corev1.PodTemplateSpec) bool {
	return len(s.Spec.Selector) > 0 && labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(template.Labels))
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
