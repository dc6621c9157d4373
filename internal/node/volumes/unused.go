package volumes

import (
	"cmp"
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/pod"
)

// isUnused reports whether a volume of a cluster's pod is mounted by no container. As with the kubelet, such a volume
// never blocks the pod. In a local manifest it does, which shows the mistake to its author.
func isUnused(p *corev1.Pod, v *corev1.Volume) bool {
	ignores := func(c *corev1.Container, _ podutil.ContainerType) bool {
		return !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name }) &&
			!slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == v.Name })
	}
	return pod.FromCluster(p) && podutil.VisitContainers(&p.Spec, podutil.AllContainers, ignores)
}

// setUpVolume prepares one volume. An unused volume touches nothing outside the pod's directory, and Mounts reports its
// failure if an ephemeral container mounts it later.
func (m *Manager) setUpVolume(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error {
	plugin, err := m.pluginFor(v)
	if isUnused(p, v) && !pod.IsEmptyDir(v) { // fileKeyRef reads an emptyDir without a mount
		if hasContent(v) {
			_ = plugin.setUp(ctx, p, v)
		}
		return nil
	}
	if err = cmp.Or(err, m.awaitPathOf(p, v)); err != nil {
		return err
	}
	return plugin.setUp(ctx, p, v)
}

// sourceFor returns what a container mounts. An ephemeral container may be the first user of the volume.
func (m *Manager) sourceFor(ctx context.Context, p *corev1.Pod, v *corev1.Volume, container string) (source, error) {
	needsSetUp := pod.FromCluster(p) && pod.KindOf(&p.Spec, container) == pod.KindEphemeral
	if m.needsPrivateCopy(p, v, container) {
		v, needsSetUp = privateCopy(v, container), true
	}
	plugin, err := m.pluginFor(v)
	if err = cmp.Or(err, m.awaitPathOf(p, v)); err == nil && needsSetUp {
		err = plugin.setUp(ctx, p, v)
	}
	if err != nil {
		return source{}, err
	}
	return plugin.source(ctx, p, v)
}
