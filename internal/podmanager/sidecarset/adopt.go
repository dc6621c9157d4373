package sidecarset

import (
	"cmp"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// ContainerLookup looks up the latest attempt of a pod's container by name.
type ContainerLookup func(name string) (pod.Container, bool)

// Has reports whether the pod has any container of a set. One is enough, because the others may be waiting for their
// images.
func (r ContainerLookup) Has(s *kruise.SidecarSet) bool {
	exists := func(name string) bool { _, ok := r(name); return ok }
	return slices.ContainsFunc(slices.Concat(s.Spec.Containers, s.Spec.InitContainers), func(c kruise.Container) bool {
		if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
			return exists(c.Name)
		}
		slots := kruise.SlotNames(c.Name)
		return slices.ContainsFunc(slots[:], exists)
	})
}

// slotRoles inspects the two containers (slots) of a hot-upgrade sidecar. It returns their images, and the indexes of
// the working slot, which has the newest image, and the serving slot, which handles traffic. They differ only during a
// hot upgrade. A cold-upgrade container uses only index 0.
func (r ContainerLookup) slotRoles(c *kruise.Container) (images [2]string, working, serving int) {
	if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
		observed, _ := r(c.Name)
		return [2]string{cmp.Or(observed.Image, c.Image)}, 0, 0
	}
	var occupied [2]bool
	for i, name := range kruise.SlotNames(c.Name) {
		observed, exists := r(name)
		images[i], occupied[i] = observed.Image, exists && observed.Image != c.UpgradeStrategy.HotUpgradeEmptyImage
	}
	switch {
	case occupied[0] && occupied[1] && images[1] == c.Image:
		return images, 1, 0
	case occupied[0] && occupied[1]:
		return images, 0, 1
	case occupied[1]:
		return images, 1, 1
	case !occupied[0]:
		images[0] = c.Image
	}
	return images, 0, 0
}

// restarts returns the restart counts of a container's slots.
func (r ContainerLookup) restarts(sidecarName string) (out [2]int32) {
	for i, name := range kruise.SlotNames(sidecarName) {
		observed, _ := r(name)
		out[i] = int32(observed.Attempt) //nolint:gosec // attempts stay far below 2^31
	}
	return out
}

// Adopt reconstructs the injection state of a running pod whose checkpoint is lost. It assumes the latest revision with the
// running images, and adds that to the history as an older revision, so that the update strategy decides when to update
// the pod. Other fields cannot be recovered: a container that differs in them is recreated.
func (h History) Adopt(running ContainerLookup, now pod.Timestamp) (History, pod.Injection) {
	latest, _ := h.Latest()
	newestSet, servingSet := latest.Set.DeepCopy(), latest.Set.DeepCopy()
	newestSet.Spec.CustomVersion, servingSet.Spec.CustomVersion = "", "" // it names the latest revision
	for _, sidecarName := range longRunningNames(latest.Set) {
		images, working, serving := running.slotRoles(kruise.FindContainer(latest.Set, sidecarName))
		kruise.FindContainer(newestSet, sidecarName).Image, kruise.FindContainer(servingSet, sidecarName).Image = images[working], images[serving]
	}
	for _, s := range []*kruise.SidecarSet{servingSet, newestSet} {
		if name := revisionName(s); !slices.ContainsFunc(h, func(r Revision) bool { return r.Name == name }) {
			h = h.Revise(s, now.Wall).Revise(latest.Set, now.Wall)
		}
	}
	inj := NewInjections([]Version{{Set: newestSet, Revision: revisionName(newestSet)}}, now)[newestSet.Name]
	for sidecarName, s := range inj.HotUpgrades {
		_, working, serving := running.slotRoles(kruise.FindContainer(latest.Set, sidecarName))
		if serving == 1 {
			s.Slot[0], s.Slot[1] = s.Slot[1], s.Slot[0]
		}
		if s.Working, s.Serving = working, serving; working != serving {
			s.Slot[serving].Revision = revisionName(servingSet)
			s = startUpgrade(s, inj.Revision, s.Slot[serving].Version+1, running.restarts(sidecarName), now)
		}
		inj.HotUpgrades[sidecarName] = s
	}
	return h, inj
}
