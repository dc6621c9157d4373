package sim

import "slices"

// This file checks INV-47 whenever a container starts on the claim, and whenever a task begins or takes effect.

// checkUnmounted checks that no container mounts the claim during a copy or a restore.
func (m *claimModel) checkUnmounted() {
	for _, t := range m.tasks {
		if c := m.mountedBy(); c != nil && m.runs(t) && t.movesData() {
			m.w.violate("INV-47", "%s of %s mounts the claim during task %+v", c.ID, c.key.Name, t.Task)
		}
	}
}

// checkCopied checks that the claim was copied, or could not be, before an image starts that has never been ready on its data. The
// good revision lacks such an image.
func (m *claimModel) checkCopied(c *container) {
	image := c.spec.Image
	hasServed := slices.ContainsFunc(m.dir.writes, func(x *write) bool { return m.wasReady(x) && x.image() == image })
	needsCopy := len(m.dir.writes) > 0 && !hasServed && lastImage(m.dir.writes) != image
	sharesCopy := m.holds && m.restorable != nil // an upgrade in two steps
	if needsCopy && !sharesCopy && !m.lastTryCovers(image) {
		m.w.violate("INV-47", "%s starts %s without a copy of the data that %s has written", c.ID, image, m.dir.writes[len(m.dir.writes)-1])
	}
}

// lastTryCovers reports whether an image may start after the latest attempt to copy the claim. That is the case if the application
// has not written since, and for a further try of the same release.
func (m *claimModel) lastTryCovers(image string) bool {
	try := m.dir.lastTry
	if try == nil {
		return false
	}
	later := ofApplication(m.dir.writes[try.writes:])
	if len(later) == 0 {
		return true
	}
	beforeRelease := slices.DeleteFunc(later, func(x *write) bool { return x.at > m.releasedAt })
	if len(beforeRelease) == 0 {
		return try.image == image
	}
	last := beforeRelease[len(beforeRelease)-1]
	goodHasServed := last.image() != image && m.wasReady(last) && m.readyAt(last)+stablePeriod < m.releasedAt
	// A restart does not take back an update that the pod already has, and that only waits for a full disk.
	hadUpdate := slices.ContainsFunc(m.w.dataChanges.exposures, func(e *exposure) bool {
		return e.uid == last.c.uid && e.image == image && last.at < e.createdAt && e.createdAt < m.releasedAt
	})
	return try.image == image && (!goodHasServed || hadUpdate && !try.succeeded)
}

// checkCopy checks that a new copy erases nothing.
func (m *claimModel) checkCopy(name string) {
	if old := m.beside[name]; old != nil && !old.halfMade && slices.ContainsFunc(m.writtenSince(old), (*write).byApplication) {
		m.w.violate("INV-47", "a new copy erases %s", name)
	}
}

// checkCopyIsNeeded checks that neither an empty claim nor a further try of the same image gets a copy. A restored directory has no
// earlier try.
func (m *claimModel) checkCopyIsNeeded() {
	if len(m.dir.writes) == 0 {
		m.w.violate("INV-47", "an empty claim is copied")
	}
	try := m.dir.lastTry
	if try == nil || !try.succeeded || max(m.imageChangedAt, m.forgottenAt, m.restoreHungAt) >= try.at {
		return
	}
	later := ofApplication(m.dir.writes[try.writes:])
	hasStarted := slices.ContainsFunc(later, func(x *write) bool { return x.image() == try.image })
	servedBeforeRelease := func(x *write) bool { return x.image() != try.image && m.wasReady(x) && m.readyAt(x) <= m.releasedAt }
	if hasStarted && !slices.ContainsFunc(later, servedBeforeRelease) {
		m.w.violate("INV-47", "a further try of %s gets a further copy", try.image)
	}
}

// migration returns a write of another build that has followed the last ready container on a directory's data, or nil.
func (m *claimModel) migration(dir *directory) *write {
	for _, x := range slices.Backward(ofApplication(dir.writes)) {
		if m.wasReady(x) {
			break
		}
		if x.build() != m.lastServed(dir) {
			return x
		}
	}
	return nil
}

// checkRestore checks that a whole copy without a migration displaces only writes of the release's own containers, which were never
// ready.
func (m *claimModel) checkRestore(name string) {
	copied := m.beside[name]
	if copied.halfMade || copied.displaced {
		m.w.violate("INV-47", "%s is restored with halfMade=%t and displaced=%t", name, copied.halfMade, copied.displaced)
	}
	if x := m.migration(copied); x != nil {
		m.w.violate("INV-47", "%s is restored, although %s has migrated its data", name, x)
	}
	for _, x := range m.writtenSince(copied) {
		if !x.byApplication() {
			m.w.violate("INV-47", "a restore displaces what %s has written", x)
		}
		if m.wasReady(x) {
			m.w.violate("INV-47", "a restore displaces the writes of %s, which was reported ready", x)
		}
	}
}

// checkStartAfterRestore checks that restored data suits the image that starts on it without a new copy. It complements checkRestore,
// which cannot tell the good revision from a release that has failed after it was ready.
func (m *claimModel) checkStartAfterRestore(c *container) {
	if m.dir.awaitsStart && m.dir.lastTry == nil && c.spec.Image != lastImage(m.dir.writes) {
		m.w.violate("INV-47", "%s starts %s on restored data of %s", c.ID, c.spec.Image, lastImage(m.dir.writes))
	}
}

// checkRemoval checks that only a copy is erased, and only after a release with another image has passed its trial. A first install
// needs no trial.
func (m *claimModel) checkRemoval(name string) {
	copied := m.beside[name]
	if copied == nil || copied.halfMade {
		return
	}
	isFirstInstall := m.mayHaveHadNoGoodRevision(copied)
	passed := slices.ContainsFunc(m.writtenSince(copied), func(x *write) bool {
		sameImage := x.build() == m.lastServed(copied) && m.migration(copied) == nil
		isKnownToSuit := sameImage && !isFirstInstall
		if !m.wasReady(x) || isKnownToSuit {
			return false
		}
		r, since := m.w.releases, m.readyAt(x)
		endedEarly := r.trials.releasedAt > since || r.declared.build != x.build() // INV-46
		return isFirstInstall || m.w.now-since >= trialPeriod || endedEarly || m.w.clockStepped(since, m.w.now)
	})
	if copied.displaced || !passed {
		m.w.violate("INV-47", "%s is erased with displaced=%t and passed=%t", name, copied.displaced, passed)
	}
}

// mayHaveHadNoGoodRevision reports whether no container was certainly available between the loss of the history and a copy. One that is
// replaced soon after it became ready makes no good revision.
func (m *claimModel) mayHaveHadNoGoodRevision(copied *directory) bool {
	return !slices.ContainsFunc(copied.writes, func(x *write) bool {
		return m.wasReady(x) && m.readyAt(x) > m.forgottenAt && x.c.run.exitedAt-m.readyAt(x) > availableAfter
	})
}

// checkOneCopyStays checks that a copy of the good revision's data is removed only in favour of a later copy without a migration.
func (m *claimModel) checkOneCopyStays(name string) {
	copied := m.beside[name]
	if copied == nil || !copied.wasRestorable {
		return
	}
	takesItsPlace := func(other *directory) bool {
		return other.madeAt > copied.madeAt && !other.wasRestored && m.migration(other) == nil
	}
	if !slices.ContainsFunc(m.copies, takesItsPlace) {
		m.w.violate("INV-47", "%s is removed, although no later copy takes its place", name)
	}
}

// checkSpare checks that a return to the image of a copy does not cost that copy.
func (m *claimModel) checkSpare(name string) {
	if copied := m.beside[name]; copied != nil && copied.wasRestorable && lastImage(copied.writes) == m.delivered.image {
		m.w.violate("INV-47", "%s is erased for its room after a return to %s", name, m.delivered.image)
	}
}

// checkNotMigrated checks that no other image starts on the data of a release while its copy is restorable. Hold allows that for
// any image except the good image. A container that could have passed its probe ends that time, even if no status has reported it.
func (m *claimModel) checkNotMigrated(c *container) {
	if m.restorable == nil || (m.holds && c.build() != m.goodBuild) {
		return
	}
	later := m.writtenSince(m.restorable)
	wasHealthy := func(x *write) bool { return x.c.run.exitedAt >= x.c.healthyAt }
	if len(later) > 0 && lastImage(later) != c.spec.Image && !slices.ContainsFunc(later, wasHealthy) {
		m.w.violate("INV-47", "%s starts %s on the data of %s, although %s is restorable", c.ID, c.build(), lastImage(later), m.restorable)
	}
}
