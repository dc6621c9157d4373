package main

import (
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// admitObjects applies an API server's admission rules to the inputs, and adds warnings to the plan. These rules are
// not part of validation, so that installed files and stored objects stay valid.
func admitObjects(c *config.Configuration, inputs []*manifests.Manifest, plan *manifests.Plan) error {
	errs := []error{admitPods(c, plan), admitRollbackVolumes(plan)}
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
	warnMissingPullSecrets(inputs, plan)
	return errors.Join(errs...)
}

// admitPods applies the Pod Security labels. As with kubectl, a new Pod is refused, while a workload gets a warning, as
// does an installed object that violates a new label.
func admitPods(c *config.Configuration, plan *manifests.Plan) error {
	guard, err := admission.NewSecurityChecker()
	if err != nil {
		return err
	}
	all := slices.Concat(plan.Inputs, plan.Kept)
	before, _ := objects.NamespaceLabels(plan.Installed)
	after, _ := objects.NamespaceLabels(all) // the plan reports conflicts
	var warnings objectWarnings
	for i, o := range all {
		p, isPod := o.(*corev1.Pod)
		if template := apis.TemplateOf(o); template != nil {
			p = &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
			p.Namespace = o.GetNamespace()
		} else if !isPod {
			continue
		}
		name, configured := apis.KindOf(o)+" "+pod.KeyOf(o).String(), c.NamespaceLabels[p.Namespace]
		policy := admission.Policy{NamespaceLabels: labels.Merge(after[p.Namespace], configured)}
		violation, applied := guard.NamespaceViolation(p, policy.NamespaceLabels), i < len(plan.Inputs)
		switch {
		case !applied && (violation == "" || violation == guard.NamespaceViolation(p, labels.Merge(before[p.Namespace], configured))):
		case violation == "":
			if warning := guard.Warns(p, policy); warning != "" {
				warnings.add(o, warning)
			}
		case isPod && !podInstalled(plan, p):
			err = errors.Join(err, fmt.Errorf("cannot accept %s: it %s", name, violation))
		default:
			warnings.addJoined(o, " ", violation+"; existing pods keep running, but new ones do not start")
		}
	}
	plan.Warnings = append(plan.Warnings, warnings.messages()...)
	return err
}

func podInstalled(plan *manifests.Plan, p *corev1.Pod) bool {
	return slices.ContainsFunc(objects.OfType[*corev1.Pod](plan.Installed), func(old *corev1.Pod) bool {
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
