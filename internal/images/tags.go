package images

import (
	"cmp"
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// TagCheck is the result of [Manager.CheckTag].
type TagCheck struct {
	// ID and Digest are what the tag is on the node, and empty if it is missing.
	ID, Digest string
	// FromRegistry means that the pull has succeeded. Otherwise only an archive can have moved the tag.
	FromRegistry bool
	// Cut means that a part of a new build has arrived.
	Cut bool
	Err error
}

// CheckTag pulls a tag, unless its pull policy is Never.
func (m *Manager) CheckTag(ctx context.Context, tag string, need pod.PrePullOptions) (out TagCheck) {
	if !need.PullNever {
		auths, _ := m.secretAuths(need.Secrets, tag) // the pods report invalid secrets
		c := &corev1.Container{Image: tag, ImagePullPolicy: corev1.PullAlways}
		image, err := m.runtime.PullImage(ctx, runtime.ImageRequest{Pod: need.Pod, Container: c, Auths: auths, FallbackLocal: true})
		out.Err = cmp.Or(err, image.Instead)
		out.FromRegistry = out.Err == nil
	}
	err := m.pins.withClient(ctx, func(ctx context.Context, c *local.Client) (err error) {
		out.Cut = pod.ReasonOf(out.Err, "") == runtime.ReasonRegistry && c.HasPartial(ctx, tag)
		out.ID, out.Digest, err = c.NameByDigest(ctx, tag)
		return err
	})
	out.Err = cmp.Or(out.Err, err)
	return out
}

// HasCutDownload reports whether a download of a tag has begun and not ended.
func (m *Manager) HasCutDownload(ctx context.Context, tag string) (cut bool, err error) {
	err = m.pins.withClient(ctx, func(ctx context.Context, c *local.Client) error { cut = c.HasPartial(ctx, tag); return nil })
	return cut, err
}

// RestoreTag moves a tag from a failed build back to a good one, so that the other pods with that tag do not start it.
func (m *Manager) RestoreTag(ctx context.Context, tag string, failed []string, good string) {
	err := m.pins.withClient(ctx, func(ctx context.Context, c *local.Client) error { return c.MoveTag(ctx, tag, failed, good) })
	if err != nil && ctx.Err() == nil {
		klog.ErrorS(err, "Cannot move a tag back from a failed build", "image", tag)
	}
}
