package values

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Object names a ConfigMap or a Secret in the namespace of a pod.
type Object struct{ Kind, Name string }

// Required returns the ConfigMaps and Secrets without which a pod cannot start, sorted.
func Required(spec *corev1.PodSpec) []Object {
	var required requiredObjects
	for c := range pod.Containers(spec) {
		required.addVariables(c)
	}
	for i := range spec.Volumes {
		if pod.UsesVolume(spec, &spec.Volumes[i]) {
			required.addVolume(&spec.Volumes[i])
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

type requiredObjects []Object

func (r *requiredObjects) add(kind, name string, optional *bool) {
	if isRequired(optional) {
		*r = append(*r, Object{Kind: kind, Name: name})
	}
}

func (r *requiredObjects) addVariables(c *corev1.Container) {
	for _, e := range c.EnvFrom {
		switch {
		case e.ConfigMapRef != nil:
			r.add(KindConfigMap, e.ConfigMapRef.Name, e.ConfigMapRef.Optional)
		case e.SecretRef != nil:
			r.add(KindSecret, e.SecretRef.Name, e.SecretRef.Optional)
		}
	}
	for _, e := range c.Env {
		switch from := e.ValueFrom; {
		case from == nil:
		case from.ConfigMapKeyRef != nil:
			r.add(KindConfigMap, from.ConfigMapKeyRef.Name, from.ConfigMapKeyRef.Optional)
		case from.SecretKeyRef != nil:
			r.add(KindSecret, from.SecretKeyRef.Name, from.SecretKeyRef.Optional)
		}
	}
}

func (r *requiredObjects) addVolume(v *corev1.Volume) {
	for _, s := range RequiredSecrets(v) {
		r.add(KindSecret, s.Name, s.Optional)
	}
	if v.ConfigMap != nil {
		r.add(KindConfigMap, v.ConfigMap.Name, v.ConfigMap.Optional)
	}
	if v.Projected != nil {
		for _, s := range v.Projected.Sources {
			if s.ConfigMap != nil {
				r.add(KindConfigMap, s.ConfigMap.Name, s.ConfigMap.Optional)
			}
		}
	}
}
