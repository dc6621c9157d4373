package values

import (
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// collector collects the data to hash.
type collector struct {
	pod     *corev1.Pod
	objects Objects
	used    map[string][]byte // by KIND/NAME/KEY; KIND/NAME marks the object itself
	missing bool
	// incomplete means that a required ConfigMap or one of its required keys does not exist.
	incomplete bool
}

func (u *collector) env(c *corev1.Container) {
	for i := range c.EnvFrom {
		switch e := &c.EnvFrom[i]; {
		case e.ConfigMapRef != nil:
			u.object(KindConfigMap, e.ConfigMapRef.Name, e.ConfigMapRef.Optional, nil)
			u.require(e.ConfigMapRef.Name, e.ConfigMapRef.Optional, nil)
		case e.SecretRef != nil:
			u.object(KindSecret, e.SecretRef.Name, e.SecretRef.Optional, nil)
		}
	}
	for i := range c.Env {
		switch from := c.Env[i].ValueFrom; {
		case from == nil:
		case from.ConfigMapKeyRef != nil:
			ref := from.ConfigMapKeyRef
			u.object(KindConfigMap, ref.Name, ref.Optional, keyEquals(ref.Key))
			u.require(ref.Name, ref.Optional, []corev1.KeyToPath{{Key: ref.Key}})
		case from.SecretKeyRef != nil:
			ref := from.SecretKeyRef
			u.secret(ref.Name, ref.Optional, "", []corev1.KeyToPath{{Key: ref.Key}})
		}
	}
}

func keyEquals(key string) func(string) bool { return func(k string) bool { return k == key } }

// volume adds the keys that a volume projects at or under path. An empty path selects all keys.
func (u *collector) volume(name, path string) {
	for i := range u.pod.Spec.Volumes {
		v := &u.pod.Spec.Volumes[i]
		switch {
		case v.Name != name:
		case v.ConfigMap != nil:
			u.object(KindConfigMap, v.ConfigMap.Name, v.ConfigMap.Optional, keysUnder(path, v.ConfigMap.Items))
			items := v.ConfigMap.Items
			if len(items) == 0 && path != "" && path != "." {
				items = []corev1.KeyToPath{{Key: path}}
			}
			u.require(v.ConfigMap.Name, v.ConfigMap.Optional, items)
		case v.Secret != nil:
			u.secret(v.Secret.SecretName, v.Secret.Optional, path, v.Secret.Items)
		case v.Projected != nil:
			for _, s := range v.Projected.Sources {
				if s.ConfigMap != nil {
					u.object(KindConfigMap, s.ConfigMap.Name, s.ConfigMap.Optional, keysUnder(path, s.ConfigMap.Items))
					u.require(s.ConfigMap.Name, s.ConfigMap.Optional, s.ConfigMap.Items)
				}
				if s.Secret != nil {
					u.secret(s.Secret.Name, s.Secret.Optional, path, s.Secret.Items)
				}
			}
		}
	}
}

// keysUnder matches the keys that are projected at or under a path.
func keysUnder(path string, items []corev1.KeyToPath) func(string) bool {
	in := func(file string) bool {
		return path == "" || file == path || strings.HasPrefix(file, path+"/")
	}
	return func(key string) bool {
		if len(items) == 0 {
			return in(key)
		}
		for _, item := range items {
			if item.Key == key && in(filepath.Clean(item.Path)) {
				return true
			}
		}
		return false
	}
}

// secret adds the keys of a Secret at or under path, including the removed ones that a stored revision gets.
func (u *collector) secret(name string, optional *bool, path string, items []corev1.KeyToPath) {
	reads := keysUnder(path, items)
	for _, key := range namedKeys(items, path) {
		if value, found := RemovedKey(u.objects, KindSecret, pod.RefKey(u.pod, name), key); found && reads(key) && isRequired(optional) {
			u.used[KindSecret+"/"+name+"/"+key] = value
		}
	}
	u.object(KindSecret, name, optional, reads)
}

// object adds the keys of an object that match. A nil filter matches all.
func (u *collector) object(kind, name string, optional *bool, filter func(string) bool) {
	data, binary, found := DataOf(u.objects, kind, pod.RefKey(u.pod, name))
	if !found {
		u.used[kind+"/"+name] = nil
		u.missing = u.missing || !MayBeAbsent(u.objects, kind, pod.RefKey(u.pod, name), optional)
		return
	}
	u.used[kind+"/"+name] = []byte{} // distinguishes empty from missing
	for _, values := range []map[string][]byte{data, binary} {
		for key, value := range values {
			if filter == nil || filter(key) {
				u.used[kind+"/"+name+"/"+key] = value
			}
		}
	}
}

// require checks that a ConfigMap has the keys of items, unless it is optional.
func (u *collector) require(name string, optional *bool, items []corev1.KeyToPath) {
	if optional != nil && *optional {
		return
	}
	configMap, exists := u.objects.ConfigMap(pod.RefKey(u.pod, name))
	u.incomplete = u.incomplete || !exists || slices.ContainsFunc(items, func(item corev1.KeyToPath) bool {
		_, isText := configMap.Data[item.Key]
		_, isBinary := configMap.BinaryData[item.Key]
		return !isText && !isBinary
	})
}
