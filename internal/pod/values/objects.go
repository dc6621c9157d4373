// Package values finds the ConfigMap and Secret values that a container reads, and hashes them. It is pure.
package values

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Objects looks up ConfigMaps and Secrets. An earlier version of a ConfigMap has a [pod.VersionedName].
type Objects interface {
	ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool)
	Secret(key pod.ObjectKey) (*corev1.Secret, bool)
}

// absentVersion is the version of a ConfigMap that does not exist. Creating an optional one can break a program too.
const absentVersion = "absent"

// ForContainer returns the objects as a container must see them when it starts.
func ForContainer(p *corev1.Pod, container string, objects Objects) Objects {
	return WithVersions(objects, pod.PinOf(p, container).ConfigMaps)
}

// WithVersions returns a view in which the listed ConfigMaps have the given versions. Secrets are always today's.
func WithVersions(objects Objects, versions pod.ConfigVersions) Objects {
	if versions == "" {
		return objects
	}
	return versioned{objects, versions.ByName()}
}

type versioned struct {
	Objects
	versions map[string]string
}

func (v versioned) ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool) {
	version := v.versions[key.Name]
	if version == absentVersion {
		return nil, false
	}
	// A version is retained just before it is replaced, so this order cannot miss it.
	current, exists := v.Objects.ConfigMap(key)
	key.Name = pod.VersionedName(key.Name, version)
	if retained, ok := v.Objects.ConfigMap(key); ok {
		return retained, true
	}
	return current, exists
}

// Kinds of the objects that variables come from.
const (
	KindConfigMap = "ConfigMap"
	KindSecret    = "Secret"
)

// DataOf returns an object's data. A ConfigMap's binaryData is separate, because it yields no variables.
func DataOf(objects Objects, kind string, key pod.ObjectKey) (data, binary map[string][]byte, found bool) {
	if kind == KindSecret {
		o, ok := objects.Secret(key)
		if !ok {
			return nil, nil, false
		}
		return o.Data, nil, true
	}
	o, ok := objects.ConfigMap(key)
	if !ok {
		return nil, nil, false
	}
	data = make(map[string][]byte, len(o.Data))
	for name, value := range o.Data {
		data[name] = []byte(value)
	}
	return data, o.BinaryData, true
}

// MayBeAbsent reports whether a container may start without an optional object. It may not if the object is a Secret
// that was left out of the cache, because that Secret may exist.
func MayBeAbsent(objects Objects, kind string, key pod.ObjectKey, optional *bool) bool {
	if optional == nil || !*optional {
		return false
	}
	_, redacted := objects.Secret(pod.UncachedSecretKey(key))
	return !redacted || kind != KindSecret
}
