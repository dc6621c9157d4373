package images

import (
	"context"
	"fmt"
	goruntime "runtime"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// checkPlatform keeps an image for another architecture from replacing a running container. Otherwise it only warns, because
// cross-compiled images often name the architecture of the machine that built them, and work.
func (m *Manager) checkPlatform(ctx context.Context, p *corev1.Pod, c *corev1.Container, image runtime.Image) error {
	replaced := m.runningImages(p, c.Name)
	if image.Present && len(replaced) == 0 || slices.Contains(replaced, image.Ref) {
		return nil
	}
	client, err := m.connect(ctx)
	if err != nil {
		return nil // only containerd tells the architecture
	}
	defer func() { _ = client.Close() }() // it has only read
	platform := client.ForeignPlatform(ctx, image.Ref)
	if platform == "" {
		return nil
	}
	problem := fmt.Sprintf("image %q is for another architecture, %s: build it for %s/%s", c.Image, platform, goruntime.GOOS, goruntime.GOARCH)
	if len(replaced) > 0 && !slices.ContainsFunc(replaced, func(id string) bool { return client.ForeignPlatform(ctx, id) == platform }) {
		return pod.Errorf(pod.ClassUnknown, runtime.ReasonPull, "cannot use the new image: %s", problem)
	}
	m.Events.Pod(p, c.Name, corev1.EventTypeWarning, "WrongArchitecture", "The container may not start: "+problem)
	return nil
}

// runningImages returns the image ID of a pod's running container or, for the name "", those of all.
func (m *Manager) runningImages(p *corev1.Pod, name string) (ids []string) {
	entry, _ := m.pods.Get(p.UID)
	for _, c := range entry.Observed.Containers {
		if c.State == pod.StateRunning && (name == "" || c.Name == name) {
			ids = append(ids, c.Inputs.ImageID)
		}
	}
	return ids
}
