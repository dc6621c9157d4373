package references

import (
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// manifests are the objects either before or after an edit.
type manifests struct {
	byRef map[objects.Ref]objects.Object
	// refs lists all objects, in the order in which they were given. owners lists only the workloads and Pods.
	refs, owners []objects.Ref
	sidecarSets  []*kruise.SidecarSet
	namespaces   injection.Namespaces
	pods         map[objects.Ref][]*corev1.Pod // by owner, built when they are first needed
}

func newManifests(all []objects.Object) *manifests {
	m := &manifests{byRef: make(map[objects.Ref]objects.Object, len(all)), pods: map[objects.Ref][]*corev1.Pod{}}
	m.namespaces, _ = objects.NamespaceLabels(all) // the source reports conflicts
	for _, o := range all {
		ref := objects.RefOf(o)
		if m.byRef[ref] != nil {
			continue
		}
		m.byRef[ref], m.refs = o, append(m.refs, ref)
		if set, isSet := o.(*kruise.SidecarSet); isSet {
			m.sidecarSets = append(m.sidecarSets, set)
		} else if isOwner(o) {
			m.owners = append(m.owners, ref)
		}
	}
	return m
}

// isOwner reports whether an object is a workload or a Pod.
func isOwner(o objects.Object) bool {
	_, isSet := o.(*kruise.SidecarSet)
	return !isSet && !objects.IsNonWorkload(o)
}

func (e edit) podsBefore(owner objects.Ref) []*corev1.Pod {
	return e.before.podsOf(owner, e.distinctPods(owner))
}

func (e edit) podsAfter(owner objects.Ref) []*corev1.Pod {
	return e.after.podsOf(owner, e.distinctPods(owner))
}

// distinctPods returns how many pods of an owner must be checked. One pod is enough, except for a StatefulSet, whose pods differ
// in their labels. For a StatefulSet, the result is the larger of the replica counts before and after the edit, so that scaling
// never counts as breaking a reference.
func (e edit) distinctPods(owner objects.Ref) int {
	n := 1
	for _, o := range []objects.Object{e.before.byRef[owner], e.after.byRef[owner]} {
		if set, is := o.(*appsv1.StatefulSet); is {
			n = max(n, apps.CountOrDefault(set.Spec.Replicas))
		}
	}
	return n
}

// podsOf returns the first n pods of an owner, with their generated labels and their sidecars.
func (m *manifests) podsOf(owner objects.Ref, n int) []*corev1.Pod {
	if m.pods[owner] != nil {
		return m.pods[owner]
	}
	for i := range n {
		p, isPod := m.byRef[owner].(*corev1.Pod)
		if !isPod {
			p = workload.DeclaredPod(m.byRef[owner], i)
		}
		m.pods[owner] = append(m.pods[owner], injection.Preview(p, m.sidecarSets, m.namespaces))
	}
	return m.pods[owner]
}

// needsReferences reports whether an owner runs pods both before and after the edit.
func (e edit) needsReferences(owner objects.Ref) bool {
	return !e.mayHaveFinished(owner) && hasPods(e.before.byRef[owner]) && hasPods(e.after.byRef[owner])
}

func hasPods(o objects.Object) bool {
	switch o := o.(type) {
	case *corev1.Pod:
		return true
	case *batchv1.CronJob:
		return !ptr.Deref(o.Spec.Suspend, false)
	}
	return apps.WorkloadSizeOf(o).Pods > 0
}

// mayHaveFinished reports whether an owner runs to completion, and the edit does not run it again.
func (e edit) mayHaveFinished(owner objects.Ref) bool {
	switch old := e.before.byRef[owner].(type) {
	case *batchv1.Job:
		return apiequality.Semantic.DeepEqual(&old.Spec.Template, apis.TemplateOf(e.after.byRef[owner]))
	case *corev1.Pod:
		next, _ := e.after.byRef[owner].(*corev1.Pod)
		return pod.RunsToCompletion(&old.Spec) && apiequality.Semantic.DeepEqual(old.Spec, next.Spec)
	}
	return false
}
