package volumes

import (
	"context"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	serviceAccountPath = "/var/run/secrets/kubernetes.io/serviceaccount"
	// serviceAccountVolume has a dot, unlike the name of any volume in a spec.
	serviceAccountVolume = "kube-api-access.nodelet"
)

// MountServiceAccount writes a pod's API credentials to a tmpfs, and adds it to the mounts of a container. As in a
// cluster, the container's own mount at that path takes precedence.
func (m *Manager) MountServiceAccount(
	ctx context.Context, p *corev1.Pod, mounts []pod.Mount, files map[string][]byte,
) ([]pod.Mount, error) {
	if slices.ContainsFunc(mounts, func(mount pod.Mount) bool { return filepath.Clean(mount.ContainerPath) == serviceAccountPath }) {
		return mounts, nil
	}
	want := payload{}
	for name, data := range files {
		want[name] = file{data: data, mode: 0o644}
	}
	m.serviceAccountMu.Lock()
	defer m.serviceAccountMu.Unlock()
	c, v := contentPlugin{m.host}, &corev1.Volume{Name: serviceAccountVolume}
	return append(slices.Clip(mounts), pod.Mount{
		HostPath: c.contentDir(p.UID, v), ContainerPath: serviceAccountPath, ReadOnly: true, Propagation: corev1.MountPropagationNone,
	}), c.writePayload(ctx, p, v, want)
}

// ServiceAccountToken returns the token that MountServiceAccount last wrote for a pod, or nil.
func (m *Manager) ServiceAccountToken(uid types.UID) []byte {
	dir := contentPlugin{m.host}.contentDir(uid, &corev1.Volume{Name: serviceAccountVolume})
	token, _ := readlimit.File(filepath.Join(dir, corev1.ServiceAccountTokenKey), readlimit.System) // most pods have none
	return token
}
