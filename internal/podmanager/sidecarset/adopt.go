package sidecarset

import (
	"cmp"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Running returns the newest container that a pod has under a name.
type Running func(name string) (pod.Container, bool)

// Has reports whether containers of a set are there. One is enough: another may never
// have come, for want of its image.
func (r Running) Has(s *kruise.SidecarSet) bool {
	there := func(name string) bool { _, ok := r(name); return ok }
	return slices.ContainsFunc(slices.Concat(s.Spec.Containers, s.Spec.InitContainers), func(c kruise.Container) bool {
		if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
			return there(c.Name)
		}
		slots := kruise.SlotNames(c.Name)
		return slices.ContainsFunc(slots[:], there)
	})
}

// seat returns the images of the two slots of a container, and which of them works and
// which serves. They differ in the middle of a hot upgrade, where the newest image is the
// one that takes over. A container without slots has the first one alone.
func (r Running) seat(c *kruise.Container) (images [2]string, working, serving int) {
	if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
		one, _ := r(c.Name)
		return [2]string{cmp.Or(one.Image, c.Image)}, 0, 0
	}
	var full [2]bool
	for i, name := range kruise.SlotNames(c.Name) {
		one, there := r(name)
		images[i], full[i] = one.Image, there && one.Image != c.UpgradeStrategy.HotUpgradeEmptyImage
	}
	switch {
	case full[0] && full[1] && images[1] == c.Image:
		return images, 1, 0
	case full[0] && full[1]:
		return images, 0, 1
	case full[1]:
		return images, 1, 1
	case !full[0]:
		images[0] = c.Image
	}
	return images, 0, 0
}

// restarts are those of the slots of a container.
func (r Running) restarts(base string) (out [2]int32) {
	for i, name := range kruise.SlotNames(base) {
		one, _ := r(name)
		out[i] = int32(one.Attempt) //nolint:gosec // nobody restarts it that often
	}
	return out
}

// Adopt returns what a running pod has of the set when nothing of it was written down:
// the newest version, but with the images that run. That is an older version in the
// history then, so that the strategy of the set decides what becomes of the pod. Other
// fields are not known: a container that was made from others is made again.
func (h History) Adopt(running Running, now pod.Timestamp) (History, pod.Injection) {
	latest, _ := h.Latest()
	version, served := latest.Set.DeepCopy(), latest.Set.DeepCopy()
	version.Spec.CustomVersion, served.Spec.CustomVersion = "", "" // it is the newest one's
	for _, base := range upgradable(latest.Set) {
		images, working, serving := running.seat(kruise.FindContainer(latest.Set, base))
		kruise.FindContainer(version, base).Image, kruise.FindContainer(served, base).Image = images[working], images[serving]
	}
	for _, s := range []*kruise.SidecarSet{served, version} {
		if name := revisionName(s); !slices.ContainsFunc(h, func(r Revision) bool { return r.Name == name }) {
			h = h.Revise(s, now.Wall).Revise(latest.Set, now.Wall)
		}
	}
	has := Begin([]Version{{Set: version, Revision: revisionName(version)}}, now)[version.Name]
	for base, s := range has.Hot {
		_, working, serving := running.seat(kruise.FindContainer(latest.Set, base))
		if serving == 1 {
			s.Slot[0], s.Slot[1] = s.Slot[1], s.Slot[0]
		}
		if s.Working, s.Serving = working, serving; working != serving {
			s.Slot[serving].Revision = revisionName(served)
			s = begin(s, has.Revision, s.Slot[serving].Version+1, running.restarts(base), now)
		}
		has.Hot[base] = s
	}
	return h, has
}
