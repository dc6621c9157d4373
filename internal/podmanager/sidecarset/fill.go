package sidecarset

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// versions returns the set in all versions that the pod has something of. The first one
// comes first, whose volumes are there already; slots of a hot upgrade may be of others.
func (p part) versions() []*kruise.SidecarSet {
	out := []*kruise.SidecarSet{p.base, p.now}
	for _, base := range slices.Sorted(maps.Keys(p.has.Hot)) {
		for _, slot := range p.has.Hot[base].Slot {
			if s := p.library.Of(slot.Revision); s != nil && !slices.Contains(out, s) {
				out = append(out, s)
			}
		}
	}
	return out
}

// volumes adds the volumes that injected containers use and the pod does not have. Of
// two with one name the pod's stays.
func (in *injection) volumes() {
	used := map[string]bool{}
	for _, list := range [][]corev1.Container{in.out.Spec.InitContainers, in.out.Spec.Containers} {
		for i := range list {
			addUsedVolumes(used, &list[i])
		}
	}
	for _, p := range in.parts {
		for _, s := range p.versions() {
			for i := range s.Spec.Volumes {
				volume := &s.Spec.Volumes[i]
				there := slices.ContainsFunc(in.out.Spec.Volumes, func(o corev1.Volume) bool { return o.Name == volume.Name })
				if used[volume.Name] && !there {
					in.out.Spec.Volumes = append(in.out.Spec.Volumes, *volume.DeepCopy())
				}
			}
		}
	}
}

func addUsedVolumes(used map[string]bool, c *corev1.Container) {
	for _, m := range c.VolumeMounts {
		used[m.Name] = true
	}
	for _, d := range c.VolumeDevices {
		used[d.Name] = true
	}
}

// pullSecrets adds those that the pod does not name.
func (in *injection) pullSecrets() {
	for _, p := range in.parts {
		for _, s := range p.versions() {
			for _, secret := range s.Spec.ImagePullSecrets {
				if !slices.Contains(in.out.Spec.ImagePullSecrets, secret) {
					in.out.Spec.ImagePullSecrets = append(in.out.Spec.ImagePullSecrets, secret)
				}
			}
		}
	}
}
