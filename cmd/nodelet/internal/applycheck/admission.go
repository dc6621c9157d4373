package applycheck

import (
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// admitObjects applies an API server's admission rules to the applied Namespaces and Services. These rules are
// not part of validation, so that installed files and stored objects stay valid.
func admitObjects(plan *manifests.Plan) error {
	var errs []error
	for _, n := range objects.OfType[*corev1.Namespace](plan.Inputs) {
		if _, err := admission.NamespacePolicy(n.Labels); err != nil {
			errs = append(errs, fmt.Errorf("cannot accept Namespace %s: %w", n.Name, err))
		}
	}
	for _, s := range objects.OfType[*corev1.Service](plan.Inputs) {
		for i, port := range s.Spec.Ports {
			if err := services.CheckNodePort(port.NodePort); port.NodePort != 0 && err != nil {
				errs = append(errs, fmt.Errorf("cannot accept Service %s: spec.ports[%d]: %w", pod.KeyOf(s), i, err))
			}
		}
	}
	return errors.Join(errs...)
}

// admitPods applies the Pod Security labels to the pods with their sidecars. As with kubectl, a new Pod is refused, while a workload
// gets a warning, as does an installed object that a new label or a new sidecar puts in violation.
// A sidecar never causes a refusal, because after a rollback the agent injects an earlier version than the declared one.
func admitPods(plan *manifests.Plan, before, after effectivePods) error {
	guard, err := admission.NewSecurityChecker()
	if err != nil {
		return err
	}
	var warnings objectWarnings
	for i, o := range after.all {
		policy := admission.Policy{NamespaceLabels: after.namespaces[o.GetNamespace()]}
		if len(policy.NamespaceLabels) == 0 {
			continue
		}
		p := after.pod(o, 0)
		if p == nil {
			continue
		}
		violation, applied := guard.NamespaceViolation(p, policy.NamespaceLabels), i < len(plan.Inputs)
		switch {
		case !applied && (violation == "" || violation == guard.NamespaceViolation(before.pod(o, 0), before.namespaces[p.Namespace])):
		case violation == "":
			if warning := guard.Warns(p, policy); warning != "" {
				warnings.add(o, warning)
			}
		case isNewPod(plan, o) && guard.NamespaceViolation(declaredPod(o, 0), policy.NamespaceLabels) != "":
			err = errors.Join(err, fmt.Errorf("cannot accept Pod %s: it %s", pod.KeyOf(p), violation))
		default:
			warnings.addJoined(o, " ", violation+"; existing pods keep running, but new ones do not start")
		}
	}
	plan.Warnings = append(plan.Warnings, warnings.messages()...)
	return err
}

// isNewPod reports whether an object is a Pod that is not installed with this spec.
func isNewPod(plan *manifests.Plan, o objects.Object) bool {
	p, isPod := o.(*corev1.Pod)
	return isPod && !slices.ContainsFunc(objects.OfType[*corev1.Pod](plan.Installed), func(old *corev1.Pod) bool {
		return pod.KeyOf(old) == pod.KeyOf(p) && equality.Semantic.DeepEqual(old.Spec, p.Spec)
	})
}

// warnMissingPullSecrets warns if an applied ServiceAccount names a pull secret that no manifest has.
func warnMissingPullSecrets(inputs []*manifests.Manifest, plan *manifests.Plan) {
	declared := map[types.NamespacedName]bool{}
	for _, s := range objects.OfType[*corev1.Secret](slices.Concat(plan.Inputs, plan.Kept)) {
		declared[pod.KeyOf(s)] = true
	}
	var warnings objectWarnings
	for _, in := range inputs {
		for _, o := range objects.OfType[*apis.StoredOnlyObject](in.StoredOnly) {
			account, ok := o.Typed.(*corev1.ServiceAccount)
			if !ok {
				continue
			}
			for _, ref := range account.ImagePullSecrets {
				if ref.Name != "" && !declared[types.NamespacedName{Namespace: o.Namespace, Name: ref.Name}] {
					warnings.add(o, fmt.Sprintf(
						"imagePullSecrets names Secret %q, which is in no manifest; images are pulled without it until you apply it",
						ref.Name))
				}
			}
		}
	}
	plan.Warnings = append(plan.Warnings, warnings.messages()...)
}
