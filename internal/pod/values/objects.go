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

// RemovedVersion is the version under which a Secret is retained after it was removed from the manifests.
const RemovedVersion = "removed"

// ForContainer returns the objects as a container must see them when it starts.
func ForContainer(p *corev1.Pod, container string, objects Objects) Objects {
	if pin, pinned := pod.DirectivesOf(p).Containers[container]; pinned {
		return versioned{objects, pin.ConfigMaps.ByName()}
	}
	return objects
}

// ForVolumes returns the objects as the volumes that a pod's containers share must show them.
func ForVolumes(p *corev1.Pod, objects Objects) Objects {
	if directives := pod.DirectivesOf(p); len(directives.Containers) > 0 {
		return versioned{objects, directives.Mounted.ByName()}
	}
	return objects
}

// versioned is the view of a stored revision.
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

// Secret returns today's values, because a rotation may be a revocation. Only a removed Secret keeps its last ones.
func (v versioned) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	if current, exists := v.Objects.Secret(key); exists {
		return current, true
	}
	key.Name = pod.VersionedName(key.Name, RemovedVersion)
	return v.Objects.Secret(key)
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

// MergeStringData returns a copy of a Secret whose stringData has moved into its data.
func MergeStringData(secret *corev1.Secret) *corev1.Secret {
	out := secret.DeepCopy()
	for key, value := range out.StringData {
		if out.Data == nil {
			out.Data = map[string][]byte{}
		}
		out.Data[key] = []byte(value)
	}
	out.StringData = nil
	return out
}
