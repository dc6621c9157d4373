package images

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/images/pullprogress"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

func (m *Manager) newPrepuller() *prepuller {
	return &prepuller{
		Images: m.prepullImages, Changed: m.Config.Notify(m.prepullListChanged), MayPull: m.mayPrepull, Pull: m.prepull,
		Concurrent:    func(image string) bool { return (*m.updateImages.Load())[image].Pod != nil },
		OnStateChange: func() { host.Notify(m.statesChanged); m.PrepullsChanged.Notify() },
		OnPulled: func(image string) {
			m.Events.Node(corev1.EventTypeNormal, "ImagePrepulled", fmt.Sprintf("Pre-pulled image %q", image))
		},
		OnFailed: func(image string, err error) {
			m.Events.Node(corev1.EventTypeWarning, "FailedImagePrepull",
				fmt.Sprintf("Failed to pre-pull image %q: %v; retrying within 5 minutes", image, err))
		},
	}
}

// prepullImages returns the images to pre-pull: the configured ones, and those of pending pod updates.
func (m *Manager) prepullImages() []string {
	out := slices.Clone(m.Config.Load().PrepullImages)
	for _, image := range slices.Sorted(maps.Keys(*m.updateImages.Load())) {
		if !slices.Contains(out, image) {
			out = append(out, image)
		}
	}
	return out
}

// mayPrepull reports whether all pods are known, and none of their pulls is queued.
func (m *Manager) mayPrepull() bool {
	return m.pods.Sources().Complete() && m.runtime.PullsWaiting() == 0
}

// prepull pulls one image. The pull for a pod's update is queued and reported like the pod's own.
func (m *Manager) prepull(ctx context.Context, image string, firstPull bool) (pulled bool, err error) {
	need := (*m.updateImages.Load())[image]
	if need.PullNever {
		if ref, err := m.runtime.ImageRef(ctx, image); err != nil || ref != "" {
			return false, err
		}
		return false, fmt.Errorf("cannot use image %q: it is not on this machine, and its pull policy is Never", image)
	}
	auths, _ := m.secretAuths(need.Secrets, image) // the pods report invalid secrets
	if need.Pod != nil {
		c := &corev1.Container{Image: image, ImagePullPolicy: corev1.PullIfNotPresent}
		if need.PullAlways && firstPull { // verify registry access, which the pod needs to start even with a local copy
			c.ImagePullPolicy = corev1.PullAlways
		}
		found, err := m.pullWith(ctx, need.Pod, c, auths, func() {
			m.Events.Pod(need.Pod, "", corev1.EventTypeNormal, "Pulling", fmt.Sprintf("Pulling image %q", image))
		})
		return err == nil && !found.Present, err
	}
	defer m.progress.Subscribe(image, func(kind pullprogress.Kind, message string) {
		eventType, reason := eventOf(kind)
		m.Events.Node(eventType, reason, message)
	})()
	found, err := m.runtime.PrePullImage(ctx, image, auths, firstPull)
	return err == nil && !found.Present, err
}

// RetryPrePulls ends the back-off of failed pulls if an image that an update waits for has appeared.
func (m *Manager) RetryPrePulls(appeared func(image string, need prereq.PrePullOptions) bool) {
	for _, s := range m.Prepulls() {
		if need, waits := (*m.updateImages.Load())[s.Image]; waits && s.State == prepullFailed && appeared(s.Image, need) {
			host.Notify(m.prepullListChanged)
		}
	}
}

// SetUpdateImages sets the images that pending pod updates need.
func (m *Manager) SetUpdateImages(images map[string]prereq.PrePullOptions) {
	same := func(a, b prereq.PrePullOptions) bool {
		return a.PullNever == b.PullNever && a.PullAlways == b.PullAlways && slices.Equal(a.Secrets, b.Secrets) &&
			(!a.PullAlways || m.fallsBack(a.Pod) == m.fallsBack(b.Pod))
	}
	if !maps.EqualFunc(images, *m.updateImages.Load(), same) {
		m.updateImages.Store(&images)
		m.PrepullsChanged.Notify()
		host.Notify(m.prepullListChanged)
	}
}

// StatesChanged signals that the result of States may have changed.
func (m *Manager) StatesChanged() <-chan struct{} { return m.statesChanged }

// Prepulls returns the state of each pre-pulled image.
func (m *Manager) Prepulls() []agentapi.PrepullState { return m.prepuller.States() }

// States returns the pre-pull states by image, in the pod manager's format.
func (m *Manager) States() map[string]prereq.ImageState {
	out := map[string]prereq.ImageState{}
	for _, s := range m.Prepulls() {
		state := prereq.ImageState{Present: s.State == prepullPulled}
		if s.State == prepullFailed {
			state.Failure, state.Cause = s.Message, s.Cause
		}
		out[s.Image] = state
	}
	return out
}
