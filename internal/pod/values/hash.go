package values

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Key is the node's HMAC key. Container annotations are not confidential, and a short Secret could be guessed from
// an unkeyed hash.
type Key []byte

// UnkeyedPrefix prefixes the unkeyed hashes of containers that older nodelet versions created.
const UnkeyedPrefix = "v1-"

// filesPrefix is the version of the hash of mounted ConfigMaps. That hash needs no key, because it covers no Secret.
const filesPrefix = "v1-"

// version returns the hash prefix, which changes with the key. Hashes with different prefixes are not compared, so that
// a new key or format restarts no container (INV-21).
func (k Key) version() string { return "v2" + hex.EncodeToString(k.sum(nil)[:4]) + "-" }

func (k Key) sum(text []byte) []byte {
	h := hmac.New(sha256.New, k)
	h.Write(text)
	return h.Sum(nil)
}

// StartupHash hashes the ConfigMap and Secret data that a container reads only once: through variables, subpaths and the
// mounts of a regular init container. For a container that restarts on changes, it also covers the ConfigMaps that are mounted as
// directories, and such Secrets if the annotation names the container. It returns "" if there is no such data or a required object is
// missing. previous is the hash to compare with, if any, and selects the format.
func (k Key) StartupHash(p *corev1.Pod, container *corev1.Container, objects Objects, previous string) string {
	objects = ForContainer(p, container.Name, objects)
	once := collector{pod: p, objects: objects, used: map[string][]byte{}}
	mounted := collector{pod: p, objects: objects, used: map[string][]byte{}}
	restartsOnFiles := pod.RestartsOnMountedFiles(p, container.Name)
	once.env(container)
	for i := range container.VolumeMounts {
		switch m := &container.VolumeMounts[i]; {
		case m.SubPath != "":
			once.volume(m.Name, filepath.Clean(m.SubPath))
		case m.SubPathExpr != "" || pod.KindOf(&p.Spec, container.Name) == pod.KindInit:
			once.volume(m.Name, "") // the file depends on variables, or the container reads the volume only once
		case restartsOnFiles:
			mounted.volume(m.Name, "")
		}
	}
	if once.missing || mounted.incomplete {
		return ""
	}
	var configMapsHash, secretsHash string
	secrets := maps.Clone(mounted.used)
	maps.DeleteFunc(secrets, func(path string, _ []byte) bool { return !strings.HasPrefix(path, KindSecret) })
	maps.DeleteFunc(mounted.used, func(path string, _ []byte) bool { return strings.HasPrefix(path, KindSecret) })
	if len(mounted.used) > 0 {
		configMapsHash = filesPrefix + shortHex(digest(mounted.used))
	}
	if len(secrets) > 0 && pod.RestartsOnMountedSecrets(p, container.Name) {
		secretsHash = k.hashData(secrets, "")
	}
	return pod.WithMountedFiles(k.hashData(once.used, previous), configMapsHash, secretsHash)
}

// hashData returns "" for no data.
func (k Key) hashData(used map[string][]byte, previous string) string {
	if len(used) == 0 {
		return ""
	}
	text, err := json.Marshal(used) // sorts the keys
	if err != nil {
		panic("cannot encode bytes: " + err.Error()) // unreachable
	}
	if strings.HasPrefix(previous, UnkeyedPrefix) {
		sum := sha256.Sum256(text)
		return UnkeyedPrefix + shortHex(sum[:])
	}
	return k.version() + shortHex(k.sum(text))
}

// Inputs returns the values that a container would start from now, given its pin. Unlike StartupHash, it covers all
// mounted files, because many programs read them only once.
func Inputs(p *corev1.Pod, c *corev1.Container, objects Objects, key Key) pod.Inputs {
	inputs := key.inputs(p, slices.Values([]*corev1.Container{c}), ForContainer(p, c.Name, objects))
	inputs.PinHash = pod.PinOf(p, c.Name).Hash()
	return inputs
}

// OfPod returns today's values of all containers of a pod together.
func OfPod(p *corev1.Pod, objects Objects, key Key) pod.Inputs {
	return key.inputs(p, pod.Containers(&p.Spec), objects)
}

func (k Key) inputs(p *corev1.Pod, containers iter.Seq[*corev1.Container], objects Objects) (out pod.Inputs) {
	c := collector{pod: p, objects: objects, used: map[string][]byte{}}
	for container := range containers {
		c.env(container)
		for _, m := range container.VolumeMounts {
			path := m.SubPath
			if path != "" {
				path = filepath.Clean(path)
			}
			c.volume(m.Name, path)
		}
	}
	versions := map[string]string{}
	secrets := map[string][]byte{}
	for path, value := range c.used {
		kind, name, _ := strings.Cut(path, "/")
		if kind == KindSecret {
			secrets[path] = value
			delete(c.used, path)
		} else if !strings.ContainsAny(name, "/@,;") { // neither a key, nor a volume's reference to an impossible name
			configMap, _ := objects.ConfigMap(pod.RefKey(p, name))
			versions[name] = Version(configMap)
		}
	}
	if len(versions) > 0 {
		out.ConfigMaps = pod.NewConfigVersions(versions)
		out.Incomplete = c.incomplete
		out.ValuesHash = shortHex(digest(c.used))
	}
	if len(secrets) > 0 {
		out.SecretsHash = k.version() + shortHex(k.sum(digest(secrets)))
	}
	return out
}

// Version identifies the data of a ConfigMap, which may be nil.
func Version(configMap *corev1.ConfigMap) string {
	if configMap == nil {
		return absentVersion
	}
	sum := sha256.Sum256(append(digest(configMap.Data), digest(configMap.BinaryData)...))
	return shortHex(sum[:])
}

func digest[V string | []byte](data map[string]V) []byte {
	h := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(data)) {
		fmt.Fprintf(h, "%q %d ", key, len(data[key]))
		h.Write([]byte(data[key]))
	}
	return h.Sum(nil)
}

func shortHex(sum []byte) string { return hex.EncodeToString(sum[:8]) }

// ReadsRemovedSecrets reports whether a pod would get a removed Secret or key if it started from a stored revision.
func ReadsRemovedSecrets(p *corev1.Pod, objects Objects) bool {
	return OfPod(p, versioned{Objects: objects}, nil).SecretsHash != OfPod(p, objects, nil).SecretsHash
}
