package values

import corev1 "k8s.io/api/core/v1"

// Object names a ConfigMap or a Secret in the namespace of a pod.
type Object struct{ Kind, Name string }

// Reference is one use of a ConfigMap or a Secret, by a container's variables or by a volume.
type Reference struct {
	Object
	Optional *bool
	// Items has the keys that the reference names. A reference without items reads all keys.
	Items []corev1.KeyToPath
	// Variable is the name of the variable that gets the only item, or else the prefix of all variables.
	Variable string
}

// IsRequired reports whether a pod cannot start without the object.
func (r Reference) IsRequired() bool { return r.Optional == nil || !*r.Optional }

// VariableReferences returns the references of a container's envFrom, and then those of its env.
func VariableReferences(c *corev1.Container) (out []Reference) {
	for i := range c.EnvFrom {
		switch e := &c.EnvFrom[i]; {
		case e.ConfigMapRef != nil:
			out = append(out, Reference{Object{KindConfigMap, e.ConfigMapRef.Name}, e.ConfigMapRef.Optional, nil, e.Prefix})
		case e.SecretRef != nil:
			out = append(out, Reference{Object{KindSecret, e.SecretRef.Name}, e.SecretRef.Optional, nil, e.Prefix})
		}
	}
	for i := range c.Env {
		switch from := c.Env[i].ValueFrom; {
		case from == nil:
		case from.ConfigMapKeyRef != nil:
			ref := from.ConfigMapKeyRef
			out = append(out, Reference{Object{KindConfigMap, ref.Name}, ref.Optional, []corev1.KeyToPath{{Key: ref.Key}}, c.Env[i].Name})
		case from.SecretKeyRef != nil:
			ref := from.SecretKeyRef
			out = append(out, Reference{Object{KindSecret, ref.Name}, ref.Optional, []corev1.KeyToPath{{Key: ref.Key}}, c.Env[i].Name})
		}
	}
	return out
}

// VolumeReferences returns the references of a volume, in the order of its sources.
func VolumeReferences(v *corev1.Volume) (out []Reference) {
	add := func(kind, name string, optional *bool, items []corev1.KeyToPath) {
		out = append(out, Reference{Object: Object{kind, name}, Optional: optional, Items: items})
	}
	switch {
	case v.ConfigMap != nil:
		add(KindConfigMap, v.ConfigMap.Name, v.ConfigMap.Optional, v.ConfigMap.Items)
	case v.Secret != nil:
		add(KindSecret, v.Secret.SecretName, v.Secret.Optional, v.Secret.Items)
	case v.Projected != nil:
		for _, s := range v.Projected.Sources {
			if s.ConfigMap != nil {
				add(KindConfigMap, s.ConfigMap.Name, s.ConfigMap.Optional, s.ConfigMap.Items)
			}
			if s.Secret != nil {
				add(KindSecret, s.Secret.Name, s.Secret.Optional, s.Secret.Items)
			}
		}
	}
	return out
}
