package pod

import corev1 "k8s.io/api/core/v1"

// ImageNeed is how an image is to come to the machine before a pod is touched.
type ImageNeed struct {
	Secrets []ObjectKey // with credentials for it
	Never   bool        // nobody may pull it
	Always  bool        // somebody pulls it though it is there
	Local   bool        // that it is there is enough for now
}

// ImageState is what became of an image that is to be pulled ahead.
type ImageState struct {
	Present bool
	// Failure is why it cannot be pulled, empty when it can.
	Failure string
}

// NeededImages returns the images that a pod starts with, of its volumes too.
func NeededImages(p *corev1.Pod) map[string]ImageNeed {
	out := map[string]ImageNeed{}
	add := func(image string, policy corev1.PullPolicy) {
		before, there := out[image]
		out[image] = ImageNeed{
			Secrets: PullSecrets(p), Never: policy == corev1.PullNever && (before.Never || !there),
			Always: policy == corev1.PullAlways || before.Always, Local: true,
		}
	}
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			add(list[i].Image, list[i].ImagePullPolicy)
		}
	}
	for i := range p.Spec.Volumes {
		if v := p.Spec.Volumes[i].Image; v != nil {
			add(v.Reference, v.PullPolicy)
		}
	}
	return out
}

// PullSecrets returns the Secrets that a pod names for its pulls.
func PullSecrets(p *corev1.Pod) []ObjectKey {
	var keys []ObjectKey
	for _, ref := range p.Spec.ImagePullSecrets {
		keys = append(keys, Refer(p, ref.Name))
	}
	return keys
}
