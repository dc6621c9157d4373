package release

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// A first install may fail because of a value in a hook Secret. But a chart may also generate another password each time it is
// rendered, and that looks like a correction. So a hook may change only while no data can depend on its installed version.

// unusedHooks returns the install hooks of an unfinished install that may be corrected, apart from Jobs and Pods. inForce has the
// objects of the whole source, because a workload of another file may read a hook too.
func (s *Stage) unusedHooks(installed, inForce []objects.Object) []objects.Ref {
	referenced, used := sets.New[objects.Ref](), sets.New[objects.Ref]()
	for _, o := range slices.Concat(installed, inForce) {
		if t := templateOf(o); t != nil {
			refs := objects.ReferencesOf(&corev1.Pod{Namespace: o.GetNamespace(), Spec: t.Spec})
			referenced.Insert(refs...)
			if s.mayHaveData(o) {
				used.Insert(refs...).Insert(objects.RefOf(o))
			}
		}
	}
	return refsOf(slices.DeleteFunc(slices.Clone(installed), func(o objects.Object) bool {
		ref := objects.RefOf(o)
		isCandidate := apis.IsInstallHook(o.GetAnnotations()) && !apis.IsTask(ref.Kind)
		// A claim may have data from a failed hook, and a Secret that no template names may have been read through the API.
		isUseUnknown := ref.Kind == objects.Claim || (ref.Kind == objects.Secret && !referenced.Has(ref))
		app := s.apps[pod.Origin(o)]
		hasRestoredData := app != nil && app.IsRestoring
		mayBeInUse := isUseUnknown || hasRestoredData || used.Has(ref)
		return !isCandidate || mayBeInUse
	}))
}

// mayHaveData reports whether a workload or a Pod may have stored data that depends on what it has read. A failed hook does not
// count, because it runs again.
func (s *Stage) mayHaveData(o objects.Object) bool {
	if app := s.apps[pod.Origin(o)]; app != nil && s.isPending(app, o) {
		return s.workloads.HookIsWorking(jobRefOf(o))
	}
	isHookJob := isHook(o) && apis.IsTask(apis.KindOf(o))
	return isHookJob || apis.KindOf(o) == apis.KindPod || s.workloads.WasReleased(objects.RefOf(o))
}
