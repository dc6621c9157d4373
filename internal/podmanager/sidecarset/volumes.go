package sidecarset

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// versions returns every revision of the set that the pod uses, including those of its hot-upgrade slots. The initial
// revision comes first because its volumes already exist.
func (s injectedSet) versions() []*kruise.SidecarSet {
	out := []*kruise.SidecarSet{s.initial, s.current}
	for _, sidecarName := range slices.Sorted(maps.Keys(s.state.HotUpgrades)) {
		for _, slot := range s.state.HotUpgrades[sidecarName].Slot {
			if set := s.revisions.Of(slot.Revision); set != nil && !slices.Contains(out, set) {
				out = append(out, set)
			}
		}
	}
	return out
}

// addVolumes adds the volumes that injected containers use. The pod's own volume takes precedence over one of the same
// name.
func (in *injector) addVolumes() {
	used := map[string]bool{}
	for c := range pod.Containers(&in.out.Spec) {
		addUsedVolumes(used, c)
	}
	for _, set := range in.sets {
		for _, version := range set.versions() {
			for i := range version.Spec.Volumes {
				volume := &version.Spec.Volumes[i]
				exists := slices.ContainsFunc(in.out.Spec.Volumes, func(o corev1.Volume) bool { return o.Name == volume.Name })
				if used[volume.Name] && !exists {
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

// addPullSecrets adds the sets' image pull secrets that the pod does not list yet.
func (in *injector) addPullSecrets() {
	for _, set := range in.sets {
		for _, version := range set.versions() {
			for _, secret := range version.Spec.ImagePullSecrets {
				if !slices.Contains(in.out.Spec.ImagePullSecrets, secret) {
					in.out.Spec.ImagePullSecrets = append(in.out.Spec.ImagePullSecrets, secret)
				}
			}
		}
	}
}
