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

// UsesKey is a key of the node. Everybody on the machine can read the annotations of a
// container, and could guess a short Secret from a sum that has no key.
type UsesKey []byte

// plainUses is what sums without a key begin with: containers have them that were made
// before there was one.
const plainUses = "v1-"

// version is written in front of each sum: one of another version says nothing (INV-21).
// A node that lost its key has another one.
func (k UsesKey) version() string { return "v2" + hex.EncodeToString(k.sum(nil)[:4]) + "-" }

func (k UsesKey) sum(text []byte) []byte {
	h := hmac.New(sha256.New, k)
	h.Write(text)
	return h.Sum(nil)
}

// Uses returns a sum over what a container uses of ConfigMaps and Secrets in ways
// that do not follow them: through variables, subPaths and the mounts of a regular init container.
// It is empty when there is nothing of that, or when an object is missing without which no container is made.
// It can be compared with the one that a container has, which is like, or empty.
func (k UsesKey) Uses(p *corev1.Pod, c *corev1.Container, objects Objects, like string) string {
	u := user{pod: p, objects: objects, used: map[string][]byte{}}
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
	text, err := json.Marshal(u.used) // in order of the keys
	if err != nil {
		panic("cannot encode bytes: " + err.Error()) // they can always be
	}
	if strings.HasPrefix(like, plainUses) {
		sum := sha256.Sum256(text)
		return plainUses + hex.EncodeToString(sum[:8])
	}
	return k.version() + hex.EncodeToString(k.sum(text)[:8])
}

// Uses returns the unkeyed sum of what a container uses of ConfigMaps and Secrets.
//
// Deprecated: Use [UsesKey.Uses]. A short Secret can be guessed from an unkeyed sum.
func Uses(p *corev1.Pod, c *corev1.Container, objects Objects) string {
	return UsesKey(nil).Uses(p, c, objects, plainUses)
}

// user collects what a container uses.
type user struct {
	pod     *corev1.Pod
	objects Objects
	used    map[string][]byte
	missing bool
}

func (u *user) env(c *corev1.Container) {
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
			u.object(kindConfigMap, ref.Name, ref.Optional, only(ref.Key))
		case from.SecretKeyRef != nil:
			ref := from.SecretKeyRef
			u.object(kindSecret, ref.Name, ref.Optional, only(ref.Key))
		}
	}
}

func only(key string) func(string) bool { return func(k string) bool { return k == key } }

// volume adds the keys that a volume has at a path, or below it; all for "".
func (u *user) volume(name, path string) {
	for i := range u.pod.Spec.Volumes {
		v := &u.pod.Spec.Volumes[i]
		switch {
		case v.Name != name:
		case v.ConfigMap != nil:
			u.object(kindConfigMap, v.ConfigMap.Name, v.ConfigMap.Optional, below(path, v.ConfigMap.Items))
		case v.Secret != nil:
			u.object(kindSecret, v.Secret.SecretName, v.Secret.Optional, below(path, v.Secret.Items))
		case v.Projected != nil:
			for _, s := range v.Projected.Sources {
				if s.ConfigMap != nil {
					u.object(kindConfigMap, s.ConfigMap.Name, s.ConfigMap.Optional, below(path, s.ConfigMap.Items))
				}
				if s.Secret != nil {
					u.object(kindSecret, s.Secret.Name, s.Secret.Optional, below(path, s.Secret.Items))
				}
			}
		}
	}
}

// below accepts the keys that come to lie at a path of a volume, or below it.
func below(path string, items []corev1.KeyToPath) func(string) bool {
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

// object adds the keys of an object that are wanted; nil wants all.
func (u *user) object(kind, name string, optional *bool, wants func(string) bool) {
	data, binary, found := dataOf(u.objects, kind, pod.Refer(u.pod, name))
	if !found {
		u.used[kind+"/"+name] = nil
		u.missing = u.missing || !mayBeAbsent(u.objects, kind, pod.Refer(u.pod, name), optional)
		return
	}
	u.used[kind+"/"+name] = []byte{} // it is there
	for _, values := range []map[string][]byte{data, binary} {
		for key, value := range values {
			if wants == nil || wants(key) {
				u.used[kind+"/"+name+"/"+key] = value
			}
		}
	}
}
