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

func (c *collector) env(container *corev1.Container) {
	for _, ref := range VariableReferences(container) {
		c.add(ref, "")
		c.require(ref)
	}
}

// volume adds the keys that a volume projects at or under path. An empty path selects all keys.
func (c *collector) volume(name, path string) {
	for i := range c.pod.Spec.Volumes {
		v := &c.pod.Spec.Volumes[i]
		if v.Name != name {
			continue
		}
		for _, ref := range VolumeReferences(v) {
			c.add(ref, path)
			// In a projected volume, another source may have the file.
			if namesKey := path != "" && path != "."; namesKey && v.ConfigMap != nil && len(ref.Items) == 0 {
				ref.Items = []corev1.KeyToPath{{Key: path}}
			}
			c.require(ref)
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
		return slices.ContainsFunc(items, func(item corev1.KeyToPath) bool { return item.Key == key && in(filepath.Clean(item.Path)) })
	}
}

// add adds the keys that a reference reads at or under path, including the removed keys of a Secret that a stored revision gets.
func (c *collector) add(ref Reference, path string) {
	object, id, reads := pod.RefKey(c.pod, ref.Name), ref.Kind+"/"+ref.Name, keysUnder(path, ref.Items)
	for _, key := range namedKeys(ref.Items, path) {
		if value, found := RemovedKey(c.objects, ref.Kind, object, key); found && reads(key) && ref.IsRequired() {
			c.used[id+"/"+key] = value
		}
	}
	data, binary, found := DataOf(c.objects, ref.Kind, object)
	if !found {
		c.used[id] = nil
		c.missing = c.missing || !MayBeAbsent(c.objects, ref.Kind, object, ref.Optional)
		return
	}
	c.used[id] = []byte{} // distinguishes empty from missing
	for _, values := range []map[string][]byte{data, binary} {
		for key, value := range values {
			if reads(key) {
				c.used[id+"/"+key] = value
			}
		}
	}
}

// require checks that a required ConfigMap has the keys that the reference names.
func (c *collector) require(ref Reference) {
	if ref.Kind != KindConfigMap || !ref.IsRequired() {
		return
	}
	configMap, exists := c.objects.ConfigMap(pod.RefKey(c.pod, ref.Name))
	c.incomplete = c.incomplete || !exists || slices.ContainsFunc(ref.Items, func(item corev1.KeyToPath) bool {
		_, isText := configMap.Data[item.Key]
		_, isBinary := configMap.BinaryData[item.Key]
		return !isText && !isBinary
	})
}
