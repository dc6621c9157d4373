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
	m.serviceAccountMu.Lock()
	defer m.serviceAccountMu.Unlock()
	c, v := contentPlugin{m.host}, &corev1.Volume{Name: serviceAccountVolume}
	return append(slices.Clip(mounts), pod.Mount{
		HostPath: c.contentDir(p.UID, v), ContainerPath: serviceAccountPath, ReadOnly: true, Propagation: corev1.MountPropagationNone,
	}), c.writePayload(ctx, p, v, serviceAccountPayload(files))
}

// WriteServiceAccount replaces the credentials that MountServiceAccount wrote. Running containers see the new ones.
func (m *Manager) WriteServiceAccount(ctx context.Context, p *corev1.Pod, files map[string][]byte) error {
	m.serviceAccountMu.Lock()
	defer m.serviceAccountMu.Unlock()
	c, v := contentPlugin{m.host}, &corev1.Volume{Name: serviceAccountVolume}
	if !isPopulated(c.contentDir(p.UID, v)) {
		return nil // the pod's volumes were removed
	}
	return c.writePayload(ctx, p, v, serviceAccountPayload(files))
}

func serviceAccountPayload(files map[string][]byte) payload {
	want := payload{}
	for name, data := range files {
		want[name] = file{data: data, mode: 0o644}
	}
	return want
}

// ServiceAccountToken returns the token that was last written for a pod, or nil.
func (m *Manager) ServiceAccountToken(uid types.UID) []byte {
	dir := contentPlugin{m.host}.contentDir(uid, &corev1.Volume{Name: serviceAccountVolume})
	token, _ := readlimit.File(filepath.Join(dir, corev1.ServiceAccountTokenKey), readlimit.System) // most pods have none
	return token
}
