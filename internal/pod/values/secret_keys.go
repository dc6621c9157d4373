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
	add := func(refs []Reference, subPaths ...string) {
		for _, ref := range RequiredSecrets(refs) {
			for _, key := range namedKeys(ref.Items, subPaths...) {
				names = append(names, KeyName(ref.Name, key))
			}
		}
	}
	subPaths := map[string][]string{}
	for c := range pod.Containers(spec) {
		add(VariableReferences(c))
		for _, m := range c.VolumeMounts {
			subPaths[m.Name] = append(subPaths[m.Name], m.SubPath)
		}
	}
	for i := range spec.Volumes {
		if v := &spec.Volumes[i]; pod.UsesVolume(spec, v) {
			add(VolumeReferences(v), subPaths[v.Name]...)
		}
	}
	return names
}

// RequiredSecrets returns the references to Secrets that are not optional. It reuses the slice.
func RequiredSecrets(refs []Reference) []Reference {
	return slices.DeleteFunc(refs, func(ref Reference) bool { return ref.Kind != KindSecret || !ref.IsRequired() })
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
