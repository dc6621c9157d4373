package convert

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod/values"
)

// UsesKey is the node's HMAC key. Container annotations are not confidential, and a short Secret could be guessed from
// an unkeyed hash.
type UsesKey []byte

// Hash hashes the ConfigMap and Secret data that a container reads only once: through variables, subpaths and the mounts of
// a regular init container. With the annotation nodelet.dev/restart-on-change, it also covers the ConfigMaps that are
// mounted as directories, and such Secrets if the annotation names the container. Hash returns "" if there is no such data or a
// required object is missing. previous is the hash to compare with, if any; the result has the same format.
func (k UsesKey) Hash(p *corev1.Pod, c *corev1.Container, objects Objects, previous string) string {
	return values.Key(k).StartupHash(p, c, objects, previous)
}
