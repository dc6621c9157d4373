package images

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/runtime"
)

// earlyPullRoom, or half of a small disk, must be free for an early pull, so that it does not fill the disk under a running migration.
const earlyPullRoom = 4 << 30

// SetEarlyImages sets the images of the workloads that wait for a hook.
func (m *Manager) SetEarlyImages(images map[string]prereq.PrePullOptions) {
	if before := m.earlyImages.Swap(&images); before == nil || !sets.KeySet(*before).Equal(sets.KeySet(images)) {
		host.Notify(m.earlyImagesChanged)
	}
}

// pullEarlyImages tries once to download each missing image. It keeps no failure, which could delay the workload's own pull.
func (m *Manager) pullEarlyImages(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.earlyImagesChanged:
		}
		for image, need := range *m.earlyImages.Load() {
			if _, isNeeded := (*m.earlyImages.Load())[image]; !isNeeded || need.PullNever {
				continue
			}
			auths, _ := m.secretAuths(need.Secrets, image) // the pods report invalid secrets
			c := &corev1.Container{Image: image, ImagePullPolicy: pod.PullEarly}
			if _, err := m.pullWith(ctx, need.Pod, c, auths, func() {}); err != nil && ctx.Err() == nil {
				m.Events.Pod(need.Pod, "", corev1.EventTypeWarning, "FailedImagePrepull", fmt.Sprintf("Failed to pre-pull image %q: %v", image, err))
			}
		}
	}
}

// renewEarly asks the registry again at the first use of an image that was pulled early, because its tag may have moved meanwhile.
// If that fails, the image stays.
func (m *Manager) renewEarly(ctx context.Context, r runtime.ImageRequest, image runtime.Image) runtime.Image {
	policy := r.Container.ImagePullPolicy
	if policy == pod.PullEarly && !image.Present {
		m.pulledEarly.Store(image.Ref, true)
	}
	if _, isFirstUse := m.pulledEarly.Load(image.Ref); !isFirstUse || policy == pod.PullEarly {
		return image
	}
	defer m.pulledEarly.Delete(image.Ref) // until then, the other replicas wait for the same pull
	if policy == corev1.PullIfNotPresent && !m.isFollowed(r.Container.Image) {
		r.Container.ImagePullPolicy, r.FallbackLocal = corev1.PullAlways, false
		if renewed, err := m.pullWithProgress(ctx, r); err == nil {
			return renewed
		}
	}
	return image
}
