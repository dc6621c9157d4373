package images

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// PullImage pulls a container's image and those of the image volumes that it mounts. They succeed or fail together, so
// in-place updates and back-off cover the volumes too, and a failure affects only this container.
func (m *Manager) PullImage(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (runtime.Image, error) {
	volumes := imageVolumes(p, c)
	image, err := m.pinnedImage(ctx, p, c, pulling)
	switch {
	case err != nil || image.Ref != "":
	case len(volumes) == 0, c.ImagePullPolicy == pod.PullEarly:
		return m.pull(ctx, p, c, pulling)
	default:
		image, err = m.pullOnce(ctx, p, c, pulling)
	}
	if err == nil {
		err = m.pullVolumes(ctx, p, c, volumes)
	}
	if err == nil {
		m.completed.forget(p.UID, c.Name)
	}
	return image, err
}

// imageVolumes returns the image volumes that a container mounts, in spec order.
func imageVolumes(p *corev1.Pod, c *corev1.Container) []*corev1.Volume {
	var out []*corev1.Volume
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		if v.Image != nil && slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name }) {
			out = append(out, v)
		}
	}
	return out
}

// pullVolumes pulls concurrently, and returns the first error in spec order.
func (m *Manager) pullVolumes(ctx context.Context, p *corev1.Pod, c *corev1.Container, volumes []*corev1.Volume) error {
	failures := make([]error, len(volumes))
	var all sync.WaitGroup
	for i, v := range volumes {
		all.Go(func() { failures[i] = m.pullVolume(ctx, p, c, v) })
	}
	all.Wait()
	return cmp.Or(failures...)
}

func (m *Manager) pullVolume(ctx context.Context, p *corev1.Pod, c *corev1.Container, v *corev1.Volume) error {
	event := func(reason, message string) {
		m.Events.Pod(p, c.Name, corev1.EventTypeNormal, reason, message)
	}
	asContainer := &corev1.Container{Name: c.Name, Image: v.Image.Reference, ImagePullPolicy: v.Image.PullPolicy}
	if pod.PinOf(p, c.Name).ImageID != "" && v.Image.PullPolicy == corev1.PullAlways {
		asContainer.ImagePullPolicy = corev1.PullIfNotPresent // a stored revision starts without a registry
	}
	image, err := m.pullOnce(ctx, p, asContainer, func() {
		event("Pulling", fmt.Sprintf("Pulling image %q for volume %q", v.Image.Reference, v.Name))
	})
	switch {
	case err != nil:
		return pod.Errorf(pod.ClassOf(err), pod.ReasonOf(err, ""), "cannot mount volume %q in container %q: %w", v.Name, c.Name, err)
	case image.Instead != nil:
		m.Events.Pod(p, c.Name, corev1.EventTypeWarning, "PullFallback", fmt.Sprintf(
			"Using the local copy of image %q for volume %q, which may be outdated: %v", v.Image.Reference, v.Name, image.Instead))
	case !image.Present:
		event("Pulled", fmt.Sprintf("Successfully pulled image %q for volume %q in %v. Image size: %d bytes.",
			v.Image.Reference, v.Name, image.Took.Round(1e6), image.SizeBytes))
	}
	return nil
}

// pullOnce is pull, but skips the registry if an earlier attempt at this container start already pulled the image.
func (m *Manager) pullOnce(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (runtime.Image, error) {
	i := completedPull{c.Name, c.Image}
	if c.ImagePullPolicy == corev1.PullAlways && m.completed.has(p.UID, i) {
		local := *c
		local.ImagePullPolicy = corev1.PullIfNotPresent
		c = &local
	}
	image, err := m.pull(ctx, p, c, pulling)
	if err == nil && !isRefusal(image.Instead) { // after a refusal, the local tag may be another image
		m.completed.add(p.UID, i)
	}
	return image, err
}

// ResolveMounts sets the current image IDs of image mounts. It returns a not-found error, which causes another pull, if
// an image was removed or was replaced by a pull with credentials that this pod lacks.
func (m *Manager) ResolveMounts(ctx context.Context, p *corev1.Pod, container string, mounts []pod.Mount) ([]pod.Mount, error) {
	mounts = slices.Clone(mounts)
	for i := range mounts {
		mount := &mounts[i]
		if mount.Image == "" {
			continue
		}
		auths := m.podAuths(p, mount.Image)
		if m.isRefused(p, container, mount.Image) {
			if mount.ImageRef = m.lastRunOfOwner(ctx, p, mount.Image, auths); mount.ImageRef != "" {
				continue
			}
		}
		image, err := m.runtime.PullImage(ctx, runtime.ImageRequest{
			Pod: p, Container: &corev1.Container{Name: container, Image: mount.Image, ImagePullPolicy: corev1.PullNever},
			Auths: auths,
		})
		if pod.ReasonOf(err, "") == runtime.ReasonNeverPull {
			return nil, pod.Errorf(pod.ClassNotFound, runtime.ReasonCreateContainer,
				"cannot mount image %q at %s: it is not on this machine any more, or this pod may not use it", mount.Image, mount.ContainerPath)
		}
		if err != nil {
			return nil, err
		}
		mount.ImageRef = image.Ref
	}
	return mounts, nil
}

// Forget drops the state of a terminated pod.
func (m *Manager) Forget(uid types.UID) { m.completed.forgetPod(uid) }

// completedPulls records the successful pulls of containers that need several images. The policy Always means one pull
// per start, not one per retry of another image. It is safe for concurrent use.
type completedPulls struct {
	mu    sync.Mutex
	byPod map[types.UID]map[completedPull]bool
}

type completedPull struct{ container, image string }

func newCompletedPulls() completedPulls {
	return completedPulls{byPod: map[types.UID]map[completedPull]bool{}}
}

func (p *completedPulls) has(uid types.UID, i completedPull) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byPod[uid][i]
}

func (p *completedPulls) add(uid types.UID, i completedPull) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byPod[uid] == nil {
		p.byPod[uid] = map[completedPull]bool{}
	}
	p.byPod[uid][i] = true
}

// forget is called once a container has all its images, so that its next start pulls again.
func (p *completedPulls) forget(uid types.UID, container string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.byPod[uid], func(i completedPull, _ bool) bool { return i.container == container })
}

func (p *completedPulls) forgetPod(uid types.UID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byPod, uid)
}
