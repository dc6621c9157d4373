package sim

import (
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// This file checks INV-48. It compares what the programs have changed with what the user has released, and never reads a record or a
// history.

// buildOrder is the order in which the user has released the builds of an application.
type buildOrder struct {
	builds []string
	// accepted has, for each build, the number of builds that were released when the manifests last asked for it. The user has thereby
	// accepted that it starts on the data of those builds.
	accepted map[string]int
}

func (o *buildOrder) release(build string) {
	if o.accepted == nil {
		o.accepted = map[string]int{}
	}
	if !slices.Contains(o.builds, build) {
		o.builds = append(o.builds, build)
	}
	o.accepted[build] = len(o.builds)
}

// isTooNew reports whether a build was released after the manifests last asked for another build.
func (o *buildOrder) isTooNew(build, other string) bool {
	count, isReleased := o.accepted[other]
	return isReleased && slices.Contains(o.builds[count:], build)
}

// checkedPlaces returns the data that no older build of a container may get. A rolling Deployment without a claim, and a sidecar, go
// back whatever they did to their database.
func (r *releases) checkedPlaces(c *container) (places []string) {
	if mountsClaim(c) {
		places = append(places, r.w.dataChanges.claimOf(c.key.Name))
	}
	if r.app.isChecked() && r.app.kind != coldSidecar {
		places = append(places, outsideDatabase)
	}
	return places
}

// checkStartOnData checks that no build starts on data that a newer build has changed. Under a rolling update, a pod that has never had
// a newer build may restart beside the pods that have, as in Kubernetes.
func (r *releases) checkStartOnData(c *container) {
	if r.app.forcesRollback || !c.isOfApplication() {
		return
	}
	isTooNew := func(other *container) bool {
		return other.isOfApplication() && r.order.isTooNew(other.build(), c.build())
	}
	goesBack := slices.ContainsFunc(r.started, func(other *container) bool { return other.key == c.key && isTooNew(other) })
	r.started = append(r.started, c)
	if !goesBack && r.app.kind != recreateDeployment {
		return
	}
	for _, place := range r.checkedPlaces(c) {
		for _, x := range r.w.dataChanges.changesIn(place) {
			if x.c != nil && isTooNew(x.c) && !r.w.exempts(limitClockBackAndForth, x.isBackdated) {
				r.w.violate("INV-48", "%s of %s starts %s, although %s has changed %s at %.3fs",
					c.ID, c.key.Name, c.build(), x, place, x.at.Seconds())
			}
		}
	}
}

// isOfApplication reports whether a container belongs to a pod of the workload "app", and not to a Job or the backend.
func (c *container) isOfApplication() bool { return strings.HasPrefix(c.key.Name, "app-") }

// whyReleaseMayStay returns why the declared release need not go back after its failure, or "" if it must.
func (r *releases) whyReleaseMayStay() string {
	m, failed := r.w.dataChanges, r.declared
	if !r.failed || !r.app.isChecked() || r.app.forcesRollback {
		return ""
	}
	if change := r.findChangeByRelease(); change != "" {
		return change
	}
	for _, e := range m.exposures {
		overlaps := e.endedAt == 0 || e.endedAt >= r.trials.releasedAt
		build := e.build
		if build == "" && e.image != r.served.image {
			build = r.w.node.resolve(e.image)
		}
		isOtherRelease := build != failed.build || e.createdAt < r.trials.arrivedAt()
		if overlaps && isOtherRelease && r.order.isTooNew(build, r.served.build) {
			return "an earlier release has had " + build
		}
	}
	if failed.build == r.served.build {
		return ""
	}
	return m.findBlindSpot(failed.image, failed.build)
}

// findChangeByRelease describes a change by a build that is newer than the last good release, or returns "".
func (r *releases) findChangeByRelease() string {
	for _, c := range r.started {
		if !r.order.isTooNew(c.build(), r.served.build) {
			continue
		}
		for _, place := range r.checkedPlaces(c) {
			if slices.ContainsFunc(r.w.dataChanges.changesIn(place), func(x *write) bool { return x.c == c }) {
				return c.ID + " has changed " + place
			}
		}
	}
	return ""
}

// revertKeptRelease reverts a release that has rightly not gone back, as its user would. It reports whether there is such a release.
func (r *releases) revertKeptRelease() bool {
	reason := r.whyReleaseMayStay()
	if reason == "" {
		return false
	}
	r.w.logf("the release may stay, because %s", reason)
	if r.declared.sameManifests(r.served) { // only the tag has moved, and a node that keeps a build does not ask the registry
		r.served = r.newBuild(qualityGood)
	}
	r.publish(r.served)
	return true
}

func (k *worker) isBeingChecked(name string) bool {
	return slices.ContainsFunc(pod.DirectivesOf(k.input.Pod).Checks, func(h pod.CheckRequest) bool { return h.Container == name })
}

// checkNoStartInDataCheck checks that a checked container stays stopped, because the controller may have acted on the answer of its worker.
func (t *oracle) checkNoStartInDataCheck(k *worker, a plan.Action) {
	if k.isBeingChecked(a.Container) {
		t.w.violate("INV-48", "%s: %v although the container is being checked", k.uid, a)
	}
}

// checkStopForDataCheck checks the stop of a checked container. A container that has changed data may be migrating data, so the stop must
// follow a check that began before any change.
func (t *oracle) checkStopForDataCheck(k *worker, a plan.Action, c *container) {
	m, r := t.w.dataChanges, t.w.releases
	began, wasChecked := m.checkedAt[podContainer{c.uid, c.Name}]
	if !wasChecked {
		t.w.violate("INV-48", "%s: %v without a check", k.uid, a)
	}
	if r == nil {
		return
	}
	for _, place := range r.checkedPlaces(c) {
		for _, x := range m.changesIn(place) {
			if x.c != nil && x.c.uid == c.uid && x.c.build() == c.build() && x.at < began &&
				!t.w.exempts(limitClockBackAndForth, x.isBackdated) {
				t.w.violate("INV-48", "%s: %v although %s had changed %s before the check", k.uid, a, x, place)
			}
		}
	}
}
