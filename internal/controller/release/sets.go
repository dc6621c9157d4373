package release

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// contents returns all objects of a set, except its upgrade hooks.
func contents(s *objects.Set) []objects.Object {
	all := append(make([]objects.Object, 0, len(s.Objects)+len(s.Pods)+len(s.Workloads)), s.Objects...)
	return objects.Append(objects.Append(objects.Append(all, s.Pods...), s.Workloads...), s.SidecarSets...)
}

func declaredIn(s *objects.Set) []objects.Object { return append(contents(s), s.UpgradeHooks...) }

// without removes from a list every object that has the kind and the name of an object in removed.
func without(list, removed []objects.Object) []objects.Object {
	gone := map[objects.Ref]bool{}
	for _, o := range removed {
		gone[objects.RefOf(o)] = true
	}
	return slices.DeleteFunc(list, func(o objects.Object) bool { return gone[objects.RefOf(o)] })
}

// declaredRef returns the key of an object as its manifest gives it. A source gives each file's copy of a Namespace another key.
func declaredRef(o objects.Object) objects.Ref {
	ref := objects.RefOf(o)
	if _, isNamespace := o.(*corev1.Namespace); isNamespace {
		ref.Namespace = ""
	}
	return ref
}

// refsOf returns the sorted keys of some objects.
func refsOf(list []objects.Object) (refs []objects.Ref) {
	for _, o := range slices.SortedFunc(slices.Values(list), objects.Compare) {
		refs = append(refs, declaredRef(o))
	}
	return refs
}

// remove takes objects out of a set. Like put, it copies the lists that it changes.
func remove(s *objects.Set, list []objects.Object) {
	if len(list) > 0 {
		gone := sets.New(list...)
		s.Objects, s.Pods = except(s.Objects, gone), except(s.Pods, gone)
		s.Workloads, s.SidecarSets = except(s.Workloads, gone), except(s.SidecarSets, gone)
	}
}

func except[T objects.Object](list []T, gone sets.Set[objects.Object]) []T {
	return slices.DeleteFunc(slices.Clone(list), func(o T) bool { return gone.Has(o) })
}

// put replaces the object of the same kind and name in a set, or adds the object. It copies the list that it changes, because other
// goroutines may read the old list.
func put(s *objects.Set, o objects.Object) {
	switch typed := o.(type) {
	case *corev1.Pod:
		s.Pods = with(s.Pods, typed)
	case *kruise.SidecarSet:
		s.SidecarSets = with(s.SidecarSets, typed)
	default:
		if objects.IsNonWorkload(o) {
			s.Objects = with(s.Objects, o)
		} else {
			s.Workloads = with[apps.Object](s.Workloads, o)
		}
	}
}

func with[T objects.Object](list []T, o T) []T {
	i := indexOf(list, o)
	if i < 0 {
		return append(slices.Clip(list), o)
	}
	list = slices.Clone(list)
	list[i] = o
	return list
}

func indexOf[T objects.Object](list []T, o objects.Object) int {
	return slices.IndexFunc(list, func(other T) bool { return other.GetName() == o.GetName() && objects.RefOf(other) == objects.RefOf(o) })
}
