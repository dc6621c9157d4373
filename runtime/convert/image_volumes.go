package convert

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"nodelet.dev/nodelet/internal/pod"
)

// imageVolume returns the field path of a pod's first image volume, or "".
func imageVolume(p *corev1.Pod) string {
	for i := range p.Spec.Volumes {
		if p.Spec.Volumes[i].Image != nil {
			return fmt.Sprintf("spec.volumes[%d].image", i)
		}
	}
	return ""
}

// imageSubPath returns the field path of the first subpath into an image volume, or "".
func imageSubPath(p *corev1.Pod) string {
	images := map[string]bool{}
	for i := range p.Spec.Volumes {
		images[p.Spec.Volumes[i].Name] = p.Spec.Volumes[i].Image != nil
	}
	for c := range pod.AllContainers(&p.Spec) {
		for i, m := range c.VolumeMounts {
			field := fmt.Sprintf("%s.volumeMounts[%d]", containerFieldPath(&p.Spec, c.Name), i)
			switch {
			case !images[m.Name]:
			case m.SubPath != "":
				return field + ".subPath"
			case m.SubPathExpr != "":
				return field + ".subPathExpr"
			}
		}
	}
	return ""
}

// SupportsImageVolumes reports whether a runtime supports image volumes and their subpaths. It uses a list of known versions,
// because CRI has no feature flag for them and other runtimes silently mount the wrong thing.
func SupportsImageVolumes(runtimeName, runtimeVersion string) (images, subPaths bool) {
	minVersions := map[string][2]string{
		"containerd": {"2.1", "2.2"},
		"cri-o":      {"1.31", "1.33"},
	}
	since, known := minVersions[runtimeName]
	if !known {
		return false, false
	}
	current, err := version.ParseGeneric(runtimeVersion)
	if err != nil {
		return false, false
	}
	return current.AtLeast(version.MustParseGeneric(since[0])), current.AtLeast(version.MustParseGeneric(since[1]))
}
