package volumes

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// The containers of a pod share a ConfigMap volume, but may have to start from different versions of it, as the two slots
// of a hot upgrade do. A container whose version is not the shared one gets a private copy, which follows its pin.

// A copy is named VOLUME@CONTAINER. If it has mount points, it is named VOLUME+HASH or VOLUME@CONTAINER+HASH. The names in a spec
// cannot contain these separators.
const (
	copySeparator   = "@"
	nestedSeparator = "+"
)

func privateCopy(v *corev1.Volume, container string) *corev1.Volume {
	return &corev1.Volume{Name: v.Name + copySeparator + container, VolumeSource: v.VolumeSource}
}

// objectsFor returns the objects as a volume or a private copy must show them.
func (h *host) objectsFor(p *corev1.Pod, v *corev1.Volume) values.Objects {
	name, _, _ := strings.Cut(v.Name, nestedSeparator)
	if _, container, private := strings.Cut(name, copySeparator); private {
		return values.ForContainer(p, container, h.objects)
	}
	return values.ForVolumes(p, h.objects)
}

func (h *host) needsPrivateCopy(p *corev1.Pod, v *corev1.Volume, container string) bool {
	if p.Annotations[pod.DirectivesAnnotation] == "" { // the objects of a library's caller need not be the same pointer twice
		return false
	}
	shared := values.ForVolumes(p, h.objects)
	own := values.ForContainer(p, container, h.objects)
	return slices.ContainsFunc(configMapsOf(v), func(name string) bool {
		a, _ := shared.ConfigMap(pod.RefKey(p, name))
		b, _ := own.ConfigMap(pod.RefKey(p, name))
		return a != b
	})
}

// withCopies returns the volumes of a pod, and the copies of them that exist.
func (c contentPlugin) withCopies(p *corev1.Pod) (all []*corev1.Volume) {
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		all = append(all, v)
		if !hasContent(v) {
			continue
		}
		entries, _ := os.ReadDir(filepath.Dir(c.contentDir(p.UID, v))) // it is missing before SetUp
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), v.Name+copySeparator) || strings.HasPrefix(e.Name(), v.Name+nestedSeparator) {
				all = append(all, &corev1.Volume{Name: e.Name(), VolumeSource: v.VolumeSource})
			}
		}
	}
	return all
}

func configMapsOf(v *corev1.Volume) (names []string) {
	for _, ref := range values.VolumeReferences(v) {
		if ref.Kind == values.KindConfigMap {
			names = append(names, ref.Name)
		}
	}
	return names
}
