package values

import (
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// A removed key that a stored revision cannot start without is retained as a Secret of its own, named SECRET/KEY. Only a
// reference to that key finds it, so it never reappears through envFrom or a mount of the whole Secret.

// KeyName returns the name under which a key of a Secret is retained.
func KeyName(secret, key string) string { return secret + "/" + key }

// SplitKeyName reverses [KeyName]. ok is false for the name of a whole Secret.
func SplitKeyName(name string) (secret, key string, ok bool) { return strings.Cut(name, "/") }

// RemovedKey returns the last value of a key that its Secret no longer has, if objects is the view of a stored revision.
func RemovedKey(objects Objects, kind string, secret pod.ObjectKey, key string) (value []byte, found bool) {
	if _, stored := objects.(versioned); !stored || kind != KindSecret {
		return nil, false
	}
	secret.Name = KeyName(secret.Name, key)
	data, _, _ := DataOf(objects, kind, secret)
	value, found = data[key]
	return value, found
}

// RequiredKeys returns the [KeyName] of each Secret key that a pod names and cannot start without.
func RequiredKeys(spec *corev1.PodSpec) (names []string) {
	subPaths := map[string][]string{}
	for c := range pod.Containers(spec) {
		for _, e := range c.Env {
			if from := e.ValueFrom; from != nil && from.SecretKeyRef != nil && isRequired(from.SecretKeyRef.Optional) {
				names = append(names, KeyName(from.SecretKeyRef.Name, from.SecretKeyRef.Key))
			}
		}
		for _, m := range c.VolumeMounts {
			subPaths[m.Name] = append(subPaths[m.Name], m.SubPath)
		}
	}
	for i := range spec.Volumes {
		if !pod.UsesVolume(spec, &spec.Volumes[i]) {
			continue
		}
		for _, s := range RequiredSecrets(&spec.Volumes[i]) {
			for _, key := range namedKeys(s.Items, subPaths[spec.Volumes[i].Name]...) {
				names = append(names, KeyName(s.Name, key))
			}
		}
	}
	return names
}

// RequiredSecrets returns the Secrets of a volume that are not optional.
func RequiredSecrets(v *corev1.Volume) (out []corev1.SecretProjection) {
	if s := v.Secret; s != nil {
		ref := corev1.LocalObjectReference{Name: s.SecretName}
		out = append(out, corev1.SecretProjection{LocalObjectReference: ref, Items: s.Items, Optional: s.Optional})
	}
	if v.Projected != nil {
		for _, s := range v.Projected.Sources {
			if s.Secret != nil {
				out = append(out, *s.Secret)
			}
		}
	}
	return slices.DeleteFunc(out, func(s corev1.SecretProjection) bool { return !isRequired(s.Optional) })
}

// namedKeys returns the keys of a volume's items. Without items, each subPath is a key.
func namedKeys(items []corev1.KeyToPath, subPaths ...string) (keys []string) {
	for _, item := range items {
		keys = append(keys, item.Key)
	}
	for _, path := range subPaths {
		if len(items) == 0 && path != "" {
			keys = append(keys, filepath.Clean(path))
		}
	}
	return keys
}

func isRequired(optional *bool) bool { return optional == nil || !*optional }
