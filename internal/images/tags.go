package images

import (
	"cmp"
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// CheckTag pulls a tag, unless its pull policy is Never, and returns what the tag is on the node then. An archive may have moved
// it, so id and digest can be set although the pull has failed. They are empty if the tag is missing.
func (m *Manager) CheckTag(ctx context.Context, tag string, need pod.PrePullOptions) (id, digest string, err error) {
	if !need.PullNever {
		auths, _ := m.secretAuths(need.Secrets, tag) // the pods report invalid secrets
		c := &corev1.Container{Image: tag, ImagePullPolicy: corev1.PullAlways}
		var image runtime.Image
		image, err = m.runtime.PullImage(ctx, runtime.ImageRequest{Pod: need.Pod, Container: c, Auths: auths, FallbackLocal: true})
		err = cmp.Or(err, image.Instead)
	}
	client, localErr := m.connect(ctx)
	if localErr != nil {
		return "", "", cmp.Or(err, localErr)
	}
	id, digest, localErr = client.NameByDigest(ctx, tag)
	return id, digest, cmp.Or(err, errors.Join(localErr, client.Close()))
}
