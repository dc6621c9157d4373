package values

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Required returns the ConfigMaps and Secrets without which a pod cannot start, sorted.
func Required(spec *corev1.PodSpec) (required []Object) {
	var all []Reference
	for c := range pod.Containers(spec) {
		all = append(all, VariableReferences(c)...)
	}
	for i := range spec.Volumes {
		if pod.UsesVolume(spec, &spec.Volumes[i]) {
			all = append(all, VolumeReferences(&spec.Volumes[i])...)
		}
	}
	for _, ref := range all {
		if ref.IsRequired() {
			required = append(required, ref.Object)
		}
	}
	slices.SortFunc(required, func(a, b Object) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return slices.Compact(required)
}

// Missing returns the required objects that a pod would lack at its next start. A pod that starts from a stored revision still
// gets the objects that were retained for that revision.
func Missing(p *corev1.Pod, objects Objects) []Object {
	exists := func(in Objects, o Object) (found bool) {
		if o.Kind == KindSecret {
			_, found = in.Secret(pod.RefKey(p, o.Name))
		} else {
			_, found = in.ConfigMap(pod.RefKey(p, o.Name))
		}
		return found
	}
	return slices.DeleteFunc(Required(&p.Spec), func(o Object) bool { return exists(objects, o) || exists(ForVolumes(p, objects), o) })
}
