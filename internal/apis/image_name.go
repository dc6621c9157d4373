package apis

import (
	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// InvalidImage returns the first image name of a spec that no registry can have, or "".
func InvalidImage(spec *corev1.PodSpec) string {
	var names []string
	for c := range pod.Containers(spec) {
		names = append(names, c.Image)
	}
	for i := range spec.Volumes {
		if image := spec.Volumes[i].Image; image != nil {
			names = append(names, image.Reference)
		}
	}
	for _, name := range names {
		if _, err := reference.ParseNormalizedNamed(name); err != nil {
			return name
		}
	}
	return ""
}
