package convert

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// UsesKey is the node's HMAC key. Container annotations are not confidential, and a short Secret could be guessed from
// an unkeyed hash.
type UsesKey []byte

// unkeyedPrefix prefixes the unkeyed hashes of containers that older releases created.
const unkeyedPrefix = "v1-"

// version returns the hash prefix, which changes with the key. Hashes with different prefixes are not compared, so that
// a new key or format restarts no container (INV-21).
func (k UsesKey) version() string { return "v2" + hex.EncodeToString(k.sum(nil)[:4]) + "-" }

func (k UsesKey) sum(text []byte) []byte {
	h := hmac.New(sha256.New, k)
	h.Write(text)
	return h.Sum(nil)
}

// Hash hashes the ConfigMap and Secret data that a container reads only once: through variables, subpaths and the
// mounts of a regular init container. It returns "" if there is none or a required object is missing. previous is the
// hash to compare with, if any, and selects the format.
func (k UsesKey) Hash(p *corev1.Pod, c *corev1.Container, objects Objects, previous string) string {
	u := configCollector{pod: p, objects: objects, used: map[string][]byte{}}
	u.env(c)
	for i := range c.VolumeMounts {
		if m := &c.VolumeMounts[i]; m.SubPath != "" {
			u.volume(m.Name, filepath.Clean(m.SubPath))
		} else if m.SubPathExpr != "" || pod.KindOf(&p.Spec, c.Name) == pod.KindInit {
			u.volume(m.Name, "") // the file depends on variables, or the container reads the volume only once
		}
	}
	if u.missing || len(u.used) == 0 {
		return ""
	}
	text, err := json.Marshal(u.used) // sorts the keys
	if err != nil {
		panic("cannot encode bytes: " + err.Error()) // unreachable
	}
	if strings.HasPrefix(previous, unkeyedPrefix) {
		sum := sha256.Sum256(text)
		return unkeyedPrefix + hex.EncodeToString(sum[:8])
	}
	return k.version() + hex.EncodeToString(k.sum(text)[:8])
}

// configCollector collects the data to hash.
type configCollector struct {
	pod     *corev1.Pod
	objects Objects
	used    map[string][]byte
	missing bool
}

func (u *configCollector) env(c *corev1.Container) {
	for i := range c.EnvFrom {
		switch e := &c.EnvFrom[i]; {
		case e.ConfigMapRef != nil:
			u.object(kindConfigMap, e.ConfigMapRef.Name, e.ConfigMapRef.Optional, nil)
		case e.SecretRef != nil:
			u.object(kindSecret, e.SecretRef.Name, e.SecretRef.Optional, nil)
		}
	}
	for i := range c.Env {
		switch from := c.Env[i].ValueFrom; {
		case from == nil:
		case from.ConfigMapKeyRef != nil:
			ref := from.ConfigMapKeyRef
			u.object(kindConfigMap, ref.Name, ref.Optional, keyEquals(ref.Key))
		case from.SecretKeyRef != nil:
			ref := from.SecretKeyRef
			u.object(kindSecret, ref.Name, ref.Optional, keyEquals(ref.Key))
		}
	}
}

func keyEquals(key string) func(string) bool { return func(k string) bool { return k == key } }

// volume adds the keys that a volume projects at or under path. An empty path selects all keys.
func (u *configCollector) volume(name, path string) {
	for i := range u.pod.Spec.Volumes {
		v := &u.pod.Spec.Volumes[i]
		switch {
		case v.Name != name:
		case v.ConfigMap != nil:
			u.object(kindConfigMap, v.ConfigMap.Name, v.ConfigMap.Optional, keysUnder(path, v.ConfigMap.Items))
		case v.Secret != nil:
			u.object(kindSecret, v.Secret.SecretName, v.Secret.Optional, keysUnder(path, v.Secret.Items))
		case v.Projected != nil:
			for _, s := range v.Projected.Sources {
				if s.ConfigMap != nil {
					u.object(kindConfigMap, s.ConfigMap.Name, s.ConfigMap.Optional, keysUnder(path, s.ConfigMap.Items))
				}
				if s.Secret != nil {
					u.object(kindSecret, s.Secret.Name, s.Secret.Optional, keysUnder(path, s.Secret.Items))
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

// object adds the keys of an object that match. A nil filter matches all.
func (u *configCollector) object(kind, name string, optional *bool, filter func(string) bool) {
	data, binary, found := dataOf(u.objects, kind, pod.RefKey(u.pod, name))
	if !found {
		u.used[kind+"/"+name] = nil
		u.missing = u.missing || !mayBeAbsent(u.objects, kind, pod.RefKey(u.pod, name), optional)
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
