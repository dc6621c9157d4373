package images

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/runtime"
)

// PullTag asks the registry for a followed tag, and downloads its build if that is new.
func (m *Manager) PullTag(ctx context.Context, tag string, need prereq.PrePullOptions) error {
	auths, _ := m.secretAuths(need.Secrets, tag) // the pods report invalid secrets
	c := &corev1.Container{Image: tag, ImagePullPolicy: corev1.PullAlways}
	image, err := m.runtime.PullImage(ctx, runtime.ImageRequest{Pod: need.Pod, Container: c, Auths: auths, FallbackLocal: true})
	return cmp.Or(err, image.Instead)
}

// ReadTag returns the image that a tag has on the node.
func (m *Manager) ReadTag(ctx context.Context, tag string) (image local.Tagged, err error) {
	err = m.pins.withClient(ctx, func(ctx context.Context, c *local.Client) error { image, err = c.NameByDigest(ctx, tag); return err })
	return image, err
}

// allTagHolds is the weight of [Manager.tagHolds], so that acquiring it excludes every holder.
const allTagHolds = math.MaxInt64

// HoldTag keeps [Manager.MoveTag] from moving the tag of a container's image until release is called. The creation of a container
// needs that: CRI turns the image ID into a cached name, and takes the files from the image that has this name now. During a move,
// the container would get the files of one build and report the ID of the other build.
func (m *Manager) HoldTag(ctx context.Context, p *corev1.Pod, container string) (release func(), err error) {
	if c, _ := pod.Find(&p.Spec, container); c == nil || !m.isFollowed(pod.TagOf(c.Image)) {
		return func() {}, nil
	}
	if err := m.tagHolds.Acquire(ctx, 1); err != nil {
		return nil, fmt.Errorf("cannot create container %s while a followed tag is being moved: %w", container, err)
	}
	return func() { m.tagHolds.Release(1) }, nil
}

func (m *Manager) isFollowed(image string) bool { return newRefSet(m.Followed())[fullName(image)] }

// restoreTimeout limits how long a container waits for an archive to restore its followed tag.
const restoreTimeout = time.Minute

// provenDigest returns the last good build of a followed tag, if an old archive has restored that tag. Otherwise it returns "".
func (m *Manager) provenDigest(ctx context.Context, p *corev1.Pod, image string) string {
	followed := m.Followed()
	at := slices.IndexFunc(followed, func(tag string) bool { return fullName(tag) == fullName(image) })
	if at < 0 || pod.FromCluster(p) {
		return ""
	}
	wait, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	for pending := true; ; pending = m.AwaitImport(wait) {
		if onNode, err := m.ReadTag(ctx, image); err != nil || onNode.ID != "" || !pending {
			return m.ProvenDigest(followed[at], onNode) // the pull reports an error
		}
	}
}

// MoveTag is [local.Client.MoveTag] for a followed tag. It waits for the callers of [Manager.HoldTag].
func (m *Manager) MoveTag(ctx context.Context, tag, id string) (moved bool, err error) {
	if err := m.tagHolds.Acquire(ctx, allTagHolds); err != nil {
		return false, err
	}
	defer m.tagHolds.Release(allTagHolds)
	err = m.pins.withClient(ctx, func(ctx context.Context, c *local.Client) error { moved, err = c.MoveTag(ctx, tag, id); return err })
	return moved, err
}

// PartialBytes is [local.Client.PartialBytes].
func (m *Manager) PartialBytes(ctx context.Context, tag string) (n int64, err error) {
	err = m.pins.withClient(ctx, func(ctx context.Context, c *local.Client) error { n = c.PartialBytes(ctx, tag); return nil })
	return n, err
}

// IsOversized reports whether the last download of an image was undone, because it did not fit on the disk.
func (m *Manager) IsOversized(image string) bool {
	return m.guard != nil && m.guard.lookup(image).bytes > 0
}
