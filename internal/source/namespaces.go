package source

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/support"
)

// addNamespace records a valid Namespace, of which only the labels are used. It is never a duplicate: within an origin
// the later labels win, and objects.NamespaceLabels merges the copies of different origins.
func (p *parsedManifest) addNamespace(origin string, it item, n *corev1.Namespace) {
	if len(n.Labels) == 0 {
		p.skip(it.id, it.line, support.ReasonWithoutEffect, apis.DetailWithoutEffect)
		return
	}
	if i := slices.IndexFunc(p.items, func(other item) bool { return other.id == it.id }); i >= 0 {
		if first, ok := p.items[i].value.(*corev1.Namespace); ok {
			maps.Copy(first.Labels, n.Labels)
		}
		return
	}
	// Objects are stored by namespace and name. Each copy needs its own key to survive a restart as a last good version.
	sum := sha256.Sum256([]byte(origin))
	n.Namespace = hex.EncodeToString(sum[:8])
	p.items = append(p.items, it)
}
