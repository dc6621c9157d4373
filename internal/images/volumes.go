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

// PullImage pulls what a container is made from: its own image and those of the volumes that it
// mounts. It has its image when all of them are there, so a swap, a back-off and the reasons
// for both hold for them too, and a failure is that of this container alone.
func (m *Manager) PullImage(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (runtime.Image, error) {
	volumes := imageVolumes(p, c)
	if len(volumes) == 0 {
		return m.pull(ctx, p, c, pulling)
	}
	image, err := m.pullOnce(ctx, p, c, pulling)
	if err == nil {
		err = m.pullVolumes(ctx, p, c, volumes)
	}
	if err == nil {
		m.answered.forget(p.UID, c.Name)
	}
	return image, err
}

// imageVolumes returns the volumes of a pod that are images and that a container
// mounts, in the order of the spec.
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

// pullVolumes makes the images of volumes present, side by side. Of several failures the first
// in the order of the spec counts.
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
	image, err := m.pullOnce(ctx, p, asContainer, func() {
		event("Pulling", fmt.Sprintf("Pulling image %q for volume %q", v.Image.Reference, v.Name))
	})
	switch {
	case err != nil:
		return pod.Errorf(pod.ClassOf(err), pod.ReasonOf(err, ""), "cannot mount volume %q in container %q: %w", v.Name, c.Name, err)
	case image.Instead != nil:
		m.Events.Pod(p, c.Name, corev1.EventTypeWarning, "PullFallback", fmt.Sprintf(
			"Using the copy of image %q of volume %q that is on this machine, which may be old: %v", v.Image.Reference, v.Name, image.Instead))
	case !image.Present:
		event("Pulled", fmt.Sprintf("Successfully pulled image %q for volume %q in %v. Image size: %d bytes.",
			v.Image.Reference, v.Name, image.Took.Round(1e6), image.SizeBytes))
	}
	return nil
}

// pullOnce is pull for one of several images: what the registry was asked for during this start
// is only looked for on the machine.
func (m *Manager) pullOnce(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (runtime.Image, error) {
	i := answeredPull{c.Name, c.Image}
	if c.ImagePullPolicy == corev1.PullAlways && m.answered.has(p.UID, i) {
		local := *c
		local.ImagePullPolicy = corev1.PullIfNotPresent
		c = &local
	}
	image, err := m.pull(ctx, p, c, pulling)
	if err == nil {
		m.answered.add(p.UID, i)
	}
	return image, err
}

// ResolveMounts returns mounts with what their images mean now. Since they were
// pulled another pod may have pulled the same name with credentials that this one
// does not have, or somebody removed it: then the image counts as gone, and is
// pulled again.
func (m *Manager) ResolveMounts(ctx context.Context, p *corev1.Pod, container string, mounts []pod.Mount) ([]pod.Mount, error) {
	mounts = slices.Clone(mounts)
	for i := range mounts {
		to := &mounts[i]
		if to.Image == "" {
			continue
		}
		image, err := m.runtime.PullImage(ctx, runtime.ImageRequest{
			Pod: p, Container: &corev1.Container{Name: container, Image: to.Image, ImagePullPolicy: corev1.PullNever},
			Auths: m.podAuths(p, to.Image),
		})
		if pod.ReasonOf(err, "") == runtime.ReasonNeverPull {
			return nil, pod.Errorf(pod.ClassNotFound, runtime.ReasonCreateContainer,
				"cannot mount image %q at %s: it is not on this machine any more, or this pod may not use it", to.Image, to.ContainerPath)
		}
		if err != nil {
			return nil, err
		}
		to.ImageRef = image.Ref
	}
	return mounts, nil
}

// Forget drops what is remembered of a pod that has ended.
func (m *Manager) Forget(uid types.UID) { m.answered.forgetPod(uid) }

// answeredPulls are images of containers that need several, for which a registry has
// answered while another one of them failed. Policy Always means to ask once for each
// start, and a start is tried again until all are there. It is safe for concurrent use.
type answeredPulls struct {
	mu sync.Mutex // guards the map for a few lines at a time
	of map[types.UID]map[answeredPull]bool
}

type answeredPull struct{ container, image string }

func newAnsweredPulls() answeredPulls {
	return answeredPulls{of: map[types.UID]map[answeredPull]bool{}}
}

func (a *answeredPulls) has(uid types.UID, i answeredPull) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.of[uid][i]
}

func (a *answeredPulls) add(uid types.UID, i answeredPull) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.of[uid] == nil {
		a.of[uid] = map[answeredPull]bool{}
	}
	a.of[uid][i] = true
}

// forget is for a container that has all that it needs: its next start asks again.
func (a *answeredPulls) forget(uid types.UID, container string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.of[uid], func(i answeredPull, _ bool) bool { return i.container == container })
}

func (a *answeredPulls) forgetPod(uid types.UID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.of, uid)
}
