package volumes

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// sourceForMount is sourceFor, except that a subPath which names a removed Secret key of a stored revision gets a volume of
// its own. In the shared one, mounts of the whole Secret would show the key too.
func (m *Manager) sourceForMount(ctx context.Context, p *corev1.Pod, v *corev1.Volume, c *corev1.Container, index int) (source, error) {
	plugin, own := contentPlugin{m.host}, privateCopy(v, c.Name)
	key := filepath.Clean(c.VolumeMounts[index].SubPath)
	for _, s := range slices.Backward(values.RequiredSecrets(values.VolumeReferences(v))) { // the last source of a file wins
		if _, removed := values.RemovedKey(m.objectsFor(p, own), values.KindSecret, pod.RefKey(p, s.Name), key); !removed || len(s.Items) > 0 {
			continue
		}
		if today, _ := plugin.payload(p, own); slices.Contains(today.entries("."), key) {
			break
		}
		own = own.DeepCopy()
		own.Name = strconv.Itoa(index) + "." + own.Name
		items := []corev1.KeyToPath{{Key: key, Path: key}}
		if own.Secret != nil {
			own.Secret.Items = items
		} else {
			secret := &corev1.SecretProjection{Name: s.Name, Items: items}
			own.Projected.Sources = []corev1.VolumeProjection{{Secret: secret}}
		}
		if err := plugin.setUp(ctx, p, own); err != nil {
			return source{}, err
		}
		return plugin.source(ctx, p, own)
	}
	return m.sourceFor(ctx, p, v, c.Name)
}
