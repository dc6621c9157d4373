// Package sidecars injects the containers of OpenKruise's SidecarSets into pods, with the code of the nodelet agent.
//
// Pass the result of [Inject] to UpdatePod of package podworkers, and do so again whenever the pod or a SidecarSet changes. A changed
// sidecar image is then an ordinary in-place update: only that container restarts. CPU and memory change in place too. Any other change
// needs a new pod, whatever the annotation nodelet.dev/update-scope says, and UpdatePod returns ErrNeedsNewPod. A new image for a
// regular init container also needs a new pod; the nodelet agent gives such an image only to new pods.
//
// Rollouts and hot upgrades belong to the agent. Inject knows no other pod and no earlier revision, so nothing paces an
// update, pauses it or rolls it back. A HotUpgrade sidecar gets its two containers, but a new image replaces the serving
// container like an ordinary container.
package sidecars

import (
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// Inject returns the effective pod: a copy of p with the sidecars that a new pod would get from the SidecarSets that select it.
// p is the pod as its user wrote it, never an earlier result. Inject is pure: equal arguments give equal results.
//
// Each manifest holds YAML or JSON documents: SidecarSets of apps.kruise.io/v1alpha1 or v1beta1. It may also hold the Namespaces whose
// labels a namespaceSelector reads, and OpenKruise's ConfigMap with the whitelist for patchPodMetadata. Any other object is an error. A
// SidecarSet that is invalid or conflicts with another SidecarSet is an error, even if it does not select p. A manifest that is empty or
// has only comments is an error too. Without any manifest, the result is a copy of p. Every error has the class runtime.ClassInvalid.
//
// If a SidecarSet that selects p uses a field that only the nodelet agent implements, a warning names the field.
func Inject(p *corev1.Pod, manifests ...[]byte) (effective *corev1.Pod, warnings []string, err error) {
	if effective, warnings, err = inject(p.DeepCopy(), manifests); err != nil {
		return nil, nil, pod.Errorf(pod.ClassInvalid, "", "cannot inject sidecars into pod %s: %w", p.Name, err)
	}
	return effective, warnings, nil
}

func inject(p *corev1.Pod, manifests [][]byte) (*corev1.Pod, []string, error) {
	in, err := decode(manifests)
	if err != nil {
		return nil, nil, err
	}
	active, rejections := injection.Resolve(nil, in.sets, in.whitelist, nil)
	for _, r := range rejections {
		err = errors.Join(err, fmt.Errorf("SidecarSet %s: %w", r.Set.Name, r.Errors.ToAggregate()))
	}
	if err != nil {
		return nil, nil, err
	}

	var never pod.Timestamp // the time of the injection is in an annotation, which must not differ between calls
	var versions []injection.Version
	revisions := injection.RevisionIndex{}
	selected := injection.ForNewPod(active, p, in.namespaces)
	for _, set := range selected {
		version := injection.Version{Set: set, Revision: injection.RevisionName(set), CustomVersion: set.Spec.CustomVersion}
		if _, err := injection.FindPinned(set.Spec.InjectionStrategy.Revision, []injection.Version{version}); err != nil {
			return nil, nil, fmt.Errorf("cannot inject SidecarSet %s: %w", set.Name, err)
		}
		versions, revisions[version.Revision] = append(versions, version), version.Set
	}
	out, err := injection.InjectValid(p, injection.NewInjections(versions, never), revisions)
	if err != nil {
		return nil, nil, err
	}
	for _, set := range selected {
		restorePullPolicies(out, in.declared[set.Name])
	}
	return out, warningsFor(p, active, in), nil
}

// restorePullPolicies removes the defaulted imagePullPolicy of a set's containers. The default depends on the tag, so a
// change from or to :latest would otherwise change a second field, and need a new pod.
func restorePullPolicies(p *corev1.Pod, declared *kruise.SidecarSet) {
	for _, sidecar := range kruise.ContainerPaths(declared) {
		names := kruise.NamesInPod(sidecar)
		for c := range pod.Containers(&p.Spec) {
			if slices.Contains(names, c.Name) {
				c.ImagePullPolicy = sidecar.ImagePullPolicy
			}
		}
	}
}
