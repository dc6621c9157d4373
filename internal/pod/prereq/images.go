package prereq

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// PrePullOptions describes how to pre-pull an image before a pod is updated.
type PrePullOptions struct {
	Secrets    []pod.ObjectKey // image pull secrets
	PullNever  bool            // every use has the pull policy Never
	PullAlways bool            // some use has the pull policy Always
	// Pod is a pod that needs the image. Pull events are recorded on it, and its annotation decides whether a failed
	// pull with the policy Always may fall back to the cached image.
	Pod *corev1.Pod
}

// ImageState is the result of pre-pulling an image.
type ImageState struct {
	Present bool
	// Failure is the pull error, if any, and Cause is its cause.
	Failure string
	Cause   pod.Cause
}

// NeededImages returns the images that a pod needs to start, including image volumes.
func NeededImages(p *corev1.Pod) map[string]PrePullOptions {
	out := map[string]PrePullOptions{}
	add := func(image string, policy corev1.PullPolicy) {
		previous, found := out[image]
		out[image] = PrePullOptions{
			Secrets: PullSecrets(p), PullNever: policy == corev1.PullNever && (previous.PullNever || !found),
			PullAlways: policy == corev1.PullAlways || previous.PullAlways, Pod: p,
		}
	}
	for c := range pod.Containers(&p.Spec) {
		if pod.PinnedImageOf(p, c).ImageID == "" { // a pinned image is on the node, and must start without a registry
			add(c.Image, pod.PullPolicyOf(p, c))
		}
	}
	for i := range p.Spec.Volumes {
		if v := &p.Spec.Volumes[i]; v.Image != nil && pod.UsesVolume(&p.Spec, v) {
			add(v.Image.Reference, v.Image.PullPolicy)
		}
	}
	return out
}

// PullSecrets returns the keys of a pod's imagePullSecrets.
func PullSecrets(p *corev1.Pod) []pod.ObjectKey {
	var keys []pod.ObjectKey
	for _, ref := range p.Spec.ImagePullSecrets {
		keys = append(keys, pod.RefKey(p, ref.Name))
	}
	return keys
}
