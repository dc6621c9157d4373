package release

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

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
