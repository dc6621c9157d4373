package pod

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// PrePullOptions describes how to pre-pull an image before a pod is updated.
type PrePullOptions struct {
	Secrets    []ObjectKey // image pull secrets
	PullNever  bool        // every use has the pull policy Never
	PullAlways bool        // some use has the pull policy Always
	// Pod is a pod that needs the image. Pull events are recorded on it, and its annotation decides whether a failed
	// pull with the policy Always may fall back to the cached image.
	Pod *corev1.Pod
}

// ImageState is the result of pre-pulling an image.
type ImageState struct {
	Present bool
	// Failure is the pull error, if any, and Cause is its cause.
	Failure string
	Cause   Cause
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
	for c := range Containers(&p.Spec) {
		if PinOf(p, c.Name).ImageID == "" { // a pinned image is on the node, and must start without a registry
			add(c.Image, PullPolicyOf(p, c))
		}
	}
	for i := range p.Spec.Volumes {
		if v := &p.Spec.Volumes[i]; v.Image != nil && UsesVolume(&p.Spec, v) {
			add(v.Image.Reference, v.Image.PullPolicy)
		}
	}
	return out
}

// TagOf returns an image name without its digest. For a build of a followed tag, that is the name in the manifest.
func TagOf(image string) string {
	tag, _, _ := strings.Cut(image, "@")
	return tag
}

// PullSecrets returns the keys of a pod's imagePullSecrets.
func PullSecrets(p *corev1.Pod) []ObjectKey {
	var keys []ObjectKey
	for _, ref := range p.Spec.ImagePullSecrets {
		keys = append(keys, RefKey(p, ref.Name))
	}
	return keys
}
