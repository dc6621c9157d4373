package volumes

import (
	"cmp"
	"context"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// setUpVolume prepares one volume. An unused volume touches nothing outside the pod's directory, and Mounts reports its
// failure if an ephemeral container mounts it later.
func (m *Manager) setUpVolume(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error {
	plugin, err := m.pluginFor(v)
	if !pod.UsesVolume(&p.Spec, v) {
		if hasContent(v) {
			_ = plugin.setUp(ctx, p, v)
		}
		return nil
	}
	if err = cmp.Or(err, m.guardPath(p, v)); err != nil {
		return err
	}
	return plugin.setUp(ctx, p, v)
}

// sourceFor returns what a container mounts. An ephemeral container may be the first user of the volume.
func (m *Manager) sourceFor(ctx context.Context, p *corev1.Pod, v *corev1.Volume, container string) (source, error) {
	needsSetUp := pod.KindOf(&p.Spec, container) == pod.KindEphemeral
	if m.needsPrivateCopy(p, v, container) {
		v, needsSetUp = privateCopy(v, container), true
	}
	plugin, err := m.pluginFor(v)
	if err = cmp.Or(err, m.guardPath(p, v)); err == nil && needsSetUp {
		err = plugin.setUp(ctx, p, v)
	}
	if err != nil {
		return source{}, err
	}
	return plugin.source(ctx, p, v)
}
