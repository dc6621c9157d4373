package sidecarset

import (
	"cmp"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// ContainerLookup looks up the latest attempt of a pod's container by name.
type ContainerLookup func(name string) (pod.Container, bool)

// Has reports whether the pod has any container of a set. One container is enough, because the others may be waiting for their
// images.
func (lookup ContainerLookup) Has(set *kruise.SidecarSet) bool {
	exists := func(name string) bool {
		_, ok := lookup(name)
		return ok
	}
	return slices.ContainsFunc(slices.Concat(set.Spec.Containers, set.Spec.InitContainers), func(c kruise.Container) bool {
		if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
			return exists(c.Name)
		}
		slots := kruise.SlotNames(c.Name)
		return slices.ContainsFunc(slots[:], exists)
	})
}

// slotRoles inspects the two containers (slots) of a hot-upgrade sidecar. It returns their images and two indexes. working is
// the slot that has the newest image, and serving is the slot that handles the traffic. The two indexes differ only during a hot
// upgrade. For a cold-upgrade container, only index 0 is used.
func (lookup ContainerLookup) slotRoles(c *kruise.Container) (images [2]string, working, serving int) {
	if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
		observed, _ := lookup(c.Name)
		return [2]string{cmp.Or(observed.Image, c.Image)}, 0, 0
	}
	var occupied [2]bool
	for i, name := range kruise.SlotNames(c.Name) {
		observed, exists := lookup(name)
		images[i] = observed.Image
		occupied[i] = exists && observed.Image != c.UpgradeStrategy.HotUpgradeEmptyImage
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

// slotContainers returns the state of a sidecar's slots. It assumes that both containers run their current specs.
func (lookup ContainerLookup) slotContainers(sidecarName string) (out [2]hotupgrade.ContainerState) {
	for i, name := range kruise.SlotNames(sidecarName) {
		observed, _ := lookup(name)
		out[i] = hotupgrade.ContainerState{RunsCurrentSpec: true, Restarts: int32(observed.Attempt)}
	}
	return out
}

// Adopt reconstructs the injection state of a running pod whose checkpoint is lost. It assumes that the pod has the latest
// revision, except for the images, which it takes from the running containers. It adds the result to the history as an older
// revision, so that the update strategy decides when to update the pod. Fields other than the image cannot be recovered, so a
// container that differs from the latest revision in such a field is recreated.
func (h History) Adopt(running ContainerLookup, now pod.Timestamp) (History, pod.Injection) {
	latest, _ := h.Latest()
	workingSet, servingSet := running.runningSets(latest.Set)
	for _, set := range []*kruise.SidecarSet{servingSet, workingSet} {
		if h.index(injection.RevisionName(set)) < 0 {
			h = h.Revise(set, now).Revise(latest.Set, now)
			h[len(h)-1].Groups = latest.Groups // the set has not changed
		}
	}
	inj := injection.NewInjection(workingSet, pod.SidecarRevision{Name: injection.RevisionName(workingSet)}, now)
	for name, slots := range inj.HotUpgrades {
		sidecar := hotupgrade.Sidecar{Name: name, Slots: slots, Containers: running.slotContainers(name), Now: now}
		_, working, serving := running.slotRoles(kruise.FindContainer(latest.Set, name))
		if serving == 1 {
			slices.Reverse(sidecar.Slots.Slot[:])
			sidecar.Slots.Serving = 1
		}
		if working != serving {
			sidecar.Replay(pod.SidecarRevision{Name: injection.RevisionName(servingSet)}, inj.Revision)
		}
		inj.HotUpgrades[name] = sidecar.Slots
	}
	return h, inj
}

// runningSets returns two copies of a set. workingSet has the images of the pod's working slots, and servingSet has the images
// of its serving slots (see slotRoles).
func (lookup ContainerLookup) runningSets(set *kruise.SidecarSet) (workingSet, servingSet *kruise.SidecarSet) {
	workingSet = set.DeepCopy()
	workingSet.Spec.CustomVersion = "" // the custom version names only the latest revision
	servingSet = workingSet.DeepCopy()
	for _, name := range injection.LongRunningNames(set) {
		images, working, serving := lookup.slotRoles(kruise.FindContainer(set, name))
		kruise.FindContainer(workingSet, name).Image = images[working]
		kruise.FindContainer(servingSet, name).Image = images[serving]
	}
	return workingSet, servingSet
}
