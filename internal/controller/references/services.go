package references

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// endpoint is a pod that a Service selects.
type endpoint struct {
	owner objects.Ref
	pod   *corev1.Pod
}

// checkService finds a selector that would match no pod, and target ports that would match no container port.
func (e edit) checkService(ref objects.Ref) []objects.BrokenReference {
	old, _ := e.before.byRef[ref].(*corev1.Service)
	next, _ := e.after.byRef[ref].(*corev1.Service)
	if !hasSelector(old) || !hasSelector(next) {
		return nil
	}
	isAffected := e.changes(ref) || len(e.changedPods().selected(old)) > 0
	if !isAffected {
		return nil
	}
	was := slices.DeleteFunc(e.oldPods().selected(old), func(p endpoint) bool {
		return apps.RunsToCompletion(p.owner.Kind) || !e.needsReferences(p.owner)
	})
	// A chart's Jobs often have the same labels as its server. If their pods counted as endpoints, the check would not notice that
	// the Service no longer selects the server.
	now := slices.DeleteFunc(e.newPods().selected(next), func(p endpoint) bool {
		isHook := apis.IsHook(e.after.byRef[p.owner].GetAnnotations())
		return p.owner.Kind == "Job" && (isHook || e.mayHaveFinished(p.owner))
	})
	if len(was) > 0 && len(now) == 0 {
		return []objects.BrokenReference{{From: ref, To: was[0].owner, Message: fmt.Sprintf(
			"the selector %s of %s would match no pod, and no longer those of %s", labels.Set(next.Spec.Selector), ref, was[0].owner)}}
	}
	return e.checkPorts(ref, was, now)
}

// checkPorts finds the target ports of a Service that would match no container port. was has the pods that the Service selects
// before the edit, and now has the pods that it selects after the edit.
func (e edit) checkPorts(ref objects.Ref, was, now []endpoint) (broken []objects.BrokenReference) {
	old, _ := e.before.byRef[ref].(*corev1.Service)
	next, _ := e.after.byRef[ref].(*corev1.Service)
	for _, port := range next.Spec.Ports {
		earlier, existed := earlierPort(old, port)
		i := slices.IndexFunc(was, func(p endpoint) bool { return existed && declares(p.pod, earlier) })
		if i >= 0 && !slices.ContainsFunc(now, func(p endpoint) bool { return mayServe(p.pod, port) }) {
			// A numeric targetPort works without a matching containerPort, and authors often leave containerPort outdated. The edit is
			// therefore certainly wrong only if it changes the targetPort and changes nothing that could make the program listen on
			// another port. In the other cases a numeric targetPort only gets a warning.
			mayWork := targetOf(port).Type == intstr.Int &&
				(targetOf(port) == targetOf(earlier) || slices.ContainsFunc(slices.Concat(was, now), e.reconfigures))
			broken = append(broken, objects.BrokenReference{From: ref, To: was[i].owner, IsWarning: mayWork, Message: fmt.Sprintf(
				"the targetPort %s of %s would match no container port of %s", new(targetOf(port)), ref, was[i].owner)})
		}
	}
	return broken
}

// reconfigures reports whether the edit changes the template of a pod, its sidecars, or a ConfigMap that it uses.
func (e edit) reconfigures(p endpoint) bool {
	old, equal := e.before.byRef[p.owner], apiequality.Semantic.DeepEqual
	if old == nil || !equal(apis.TemplateOf(old), apis.TemplateOf(e.after.byRef[p.owner])) ||
		!equal(e.podsBefore(p.owner)[0].Spec, e.podsAfter(p.owner)[0].Spec) {
		return true
	}
	return slices.ContainsFunc(objects.ReferencesOf(p.pod), func(ref objects.Ref) bool {
		was, _ := e.before.byRef[ref].(*corev1.ConfigMap)
		now, _ := e.after.byRef[ref].(*corev1.ConfigMap)
		return now != nil && (was == nil || !equal(was.Data, now.Data) || !equal(was.BinaryData, now.BinaryData))
	})
}

func hasSelector(s *corev1.Service) bool {
	return len(s.Spec.Selector) > 0 && s.Spec.Type != corev1.ServiceTypeExternalName
}

// podIndex has the pods of some owners by each of their labels, in the order of the owners.
type podIndex map[podLabel][]endpoint

type podLabel struct{ namespace, key, value string }

// indexLazily returns a function that builds the index at its first call, because most edits concern no Service.
func indexLazily(owners []objects.Ref, podsOf func(objects.Ref) []*corev1.Pod) func() podIndex {
	index := podIndex{}
	return func() podIndex {
		for _, owner := range owners {
			for _, p := range podsOf(owner) {
				for key, value := range p.Labels {
					label := podLabel{owner.Namespace, key, value}
					index[label] = append(index[label], endpoint{owner, p})
				}
			}
		}
		owners = nil // later calls have nothing to add
		return index
	}
}

// selected returns the pods of a Service that has a selector. It tests only those with the selector's rarest label.
func (index podIndex) selected(s *corev1.Service) []endpoint {
	var lists [][]endpoint
	for key, value := range s.Spec.Selector {
		lists = append(lists, index[podLabel{s.Namespace, key, value}])
	}
	shortest := slices.MinFunc(lists, func(a, b []endpoint) int { return len(a) - len(b) })
	selector := labels.SelectorFromValidatedSet(s.Spec.Selector)
	return slices.DeleteFunc(slices.Clone(shortest), func(p endpoint) bool { return !selector.Matches(labels.Set(p.pod.Labels)) })
}

// earlierPort returns the port of the old Service with the same number or name.
func earlierPort(old *corev1.Service, port corev1.ServicePort) (_ corev1.ServicePort, found bool) {
	i := slices.IndexFunc(old.Spec.Ports, func(earlier corev1.ServicePort) bool {
		return sameProtocol(earlier.Protocol, port.Protocol) && (earlier.Port == port.Port || earlier.Name == port.Name)
	})
	if i < 0 {
		return corev1.ServicePort{}, false
	}
	return old.Spec.Ports[i], true
}

func sameProtocol(a, b corev1.Protocol) bool {
	return cmp.Or(a, corev1.ProtocolTCP) == cmp.Or(b, corev1.ProtocolTCP)
}

func targetOf(port corev1.ServicePort) intstr.IntOrString {
	if port.TargetPort.StrVal == "" {
		return intstr.FromInt32(cmp.Or(port.TargetPort.IntVal, port.Port))
	}
	return port.TargetPort
}

// declares reports whether a pod declares the target of a port.
func declares(p *corev1.Pod, port corev1.ServicePort) bool {
	target := targetOf(port)
	for c := range pod.Containers(&p.Spec) {
		for _, declared := range c.Ports {
			if sameProtocol(declared.Protocol, port.Protocol) &&
				(target == intstr.FromString(declared.Name) || target == intstr.FromInt32(declared.ContainerPort)) {
				return true
			}
		}
	}
	return false
}

// mayServe reports whether a pod may accept connections on the target of a port. That is the case if the pod declares the target.
// If the pod's own containers declare no port at all, the pod may also listen on any numeric target.
func mayServe(p *corev1.Pod, port corev1.ServicePort) bool {
	hasPorts := slices.ContainsFunc(p.Spec.Containers, func(c corev1.Container) bool { return len(c.Ports) > 0 && !pod.Injected(&c) })
	return declares(p, port) || (targetOf(port).Type == intstr.Int && !hasPorts)
}

// ingressPath is a host and a path of an Ingress, or its default backend.
type ingressPath struct {
	name    string
	backend *networkingv1.IngressServiceBackend
}

// checkIngress finds the paths whose backend would name no Service or port.
func (e edit) checkIngress(ref objects.Ref) (broken []objects.BrokenReference) {
	earlier := pathsOf(e.before.byRef[ref])
	for _, path := range pathsOf(e.after.byRef[ref]) {
		i := slices.IndexFunc(earlier, func(old ingressPath) bool { return old.name == path.name })
		if i < 0 || !e.before.hasBackend(ref, earlier[i].backend) || e.after.hasBackend(ref, path.backend) {
			continue
		}
		service, port := serviceOf(ref, earlier[i].backend), cmp.Or(path.backend.Port.Name, strconv.Itoa(int(path.backend.Port.Number)))
		broken = append(broken, objects.BrokenReference{From: ref, To: service, Message: fmt.Sprintf(
			"%s of Ingress %s would no longer lead to %s: no manifest declares a Service %q with the port %q",
			path.name, ref.NamespacedName, service, path.backend.Name, port)})
	}
	return broken
}

// checkRemovedBackends warns of the paths that name a Service which the edit removes.
func (e edit) checkRemovedBackends(ref objects.Ref) (warnings []objects.BrokenReference) {
	for _, path := range pathsOf(e.after.byRef[ref]) {
		if service := serviceOf(ref, path.backend); e.removed[service] {
			warnings = append(warnings, objects.BrokenReference{From: ref, To: service, IsWarning: true, Message: fmt.Sprintf(
				"the Service %q is deleted, but %s of Ingress %s still names it", service.Name, path.name, ref.NamespacedName)})
		}
	}
	return warnings
}

// pathsOf returns the paths of an Ingress that lead to a Service. It returns no paths for a malformed Ingress, which an earlier
// nodelet version may have stored.
func pathsOf(o objects.Object) (paths []ingressPath) {
	var spec networkingv1.IngressSpec
	if stored, is := o.(*apis.StoredOnlyObject); !is || json.Unmarshal(stored.Fields["spec"], &spec) != nil {
		return nil
	}
	if spec.DefaultBackend != nil {
		paths = append(paths, ingressPath{"the default backend", spec.DefaultBackend.Service})
	}
	for _, rule := range spec.Rules {
		for _, path := range cmp.Or(rule.HTTP, &networkingv1.HTTPIngressRuleValue{}).Paths {
			paths = append(paths, ingressPath{fmt.Sprintf("the path %q", rule.Host+path.Path), path.Backend.Service})
		}
	}
	return slices.DeleteFunc(paths, func(p ingressPath) bool { return p.backend == nil })
}

func serviceOf(ingress objects.Ref, backend *networkingv1.IngressServiceBackend) objects.Ref {
	ingress.Kind, ingress.Name = apis.KindService, backend.Name
	return ingress
}

func (m *manifests) hasBackend(ingress objects.Ref, backend *networkingv1.IngressServiceBackend) bool {
	s, declared := m.byRef[serviceOf(ingress, backend)].(*corev1.Service)
	return declared && (s.Spec.Type == corev1.ServiceTypeExternalName || slices.ContainsFunc(s.Spec.Ports, func(p corev1.ServicePort) bool {
		return p.Port == backend.Port.Number || (p.Name != "" && p.Name == backend.Port.Name)
	}))
}
