package sim

import (
	"testing"
	"time"

	"nodelet.dev/nodelet/internal/test/needs"
)

// TestCorrectReleasesOutlastOutages releases only good builds and values, while a dependency outside the node is away for up to
// ten minutes. The manifests must run in the end, without a command.
func TestCorrectReleasesOutlastOutages(t *testing.T) {
	runSeeds(t, defaultSeeds/2, withOutages(t, (*releases).releaseGoodDuringOutage))
}

// TestBadReleasesStayRolledBackAfterOutages makes the good revision fail too. It must serve in the end.
func TestBadReleasesStayRolledBackAfterOutages(t *testing.T) {
	needs.Long(t)
	with := withOutages(t, (*releases).releaseBadBeforeOutage)
	runSeeds(t, defaultSeeds/4, with)
	runSeed(t, t.Name(), 978769209, with) // the last retry of a late crash comes after turnsBound
	runSeed(t, t.Name(), 662101517, with) // a hanging pull in the first pod must not lengthen the deadline of the SidecarSet
	runSeed(t, t.Name(), 495611850, with) // the limit "unstarted file"
}

func withOutages(t *testing.T, round func(*releases)) func(*simulation, uint64) {
	t.Helper()
	return func(w *simulation, seed uint64) {
		withReleases(t)(w, seed)
		w.releases.round = round
	}
}

const (
	maxOutage = 10 * time.Minute
	// turnsBound covers the turns that follow an outage: twice a deadline, and then the wait for the last retry.
	turnsBound = 35 * time.Minute
	// hangingRetryBound covers the first retry of a release that hangs. Such a release gets that retry only if the outage has made it
	// crash, and the retry then lasts for a whole deadline.
	hangingRetryBound = 12 * time.Minute
	// lateTrialBound covers the longer turn of a release that crashes late. Its first trial can outlast a deadline by the longest
	// restart back-off, and its next trial lasts twice as long.
	lateTrialBound = 2 * 5 * time.Minute
)

// dependencyOutage is a time in which the released container cannot reach something that it needs.
type dependencyOutage struct {
	until simTime
	// exits means that the container exits, and otherwise it is unready.
	exits bool
	// spared is a build that does not need the dependency, or "".
	spared string
}

// beginOutage also decides whether running containers notice the outage, or only those that start.
func (r *releases) beginOutage(spared string) {
	w := r.w
	r.outage = dependencyOutage{until: w.now + w.between(time.Second, pick(w, []time.Duration{time.Minute, maxOutage})), exits: w.chance(0.7)}
	if w.chance(0.3) {
		r.outage.spared = spared
	}
	w.logf("the dependency is away: %+v", r.outage)
	if w.chance(0.5) {
		for _, c := range w.node.containers {
			if c.alive && r.outage.affects(c, w.now) {
				r.failForOutage(c)
			}
		}
	}
}

func (o dependencyOutage) affects(c *container, now simTime) bool {
	return now < o.until && c.Name == releasedContainer && c.build() != o.spared
}

func (r *releases) failForOutage(c *container) {
	if r.outage.exits {
		c.healthyAt = never
		r.w.exitAfter(c, r.w.between(100*time.Millisecond, 2*time.Second))
	} else {
		c.healthyAt = max(c.healthyAt, r.outage.until)
	}
}

func (r *releases) releaseGoodDuringOutage() {
	w, before := r.w, r.served
	release := func() {
		r.served = r.edit(qualityGood)
		r.publish(r.served)
		if !r.app.rollsOut(before, r.served) {
			w.run(w.now + time.Second)
			w.chaos.reboot()
		}
	}
	if w.chance(0.5) {
		r.beginOutage(before.build)
		release()
	} else {
		release()
		w.run(w.now + w.between(0, pick(w, []time.Duration{20 * time.Second, 11 * time.Minute})))
		r.beginOutage(before.build)
	}
	w.run(max(w.now, r.outage.until))
	r.expectServing("correct release")
	w.run(w.now + turnsBound)
	r.expectServingNow("correct release, in the end")
}

func (r *releases) releaseBadBeforeOutage() {
	w, quality := r.w, pick(r.w, failures)
	r.publish(r.edit(quality))
	w.run(w.now + time.Second)
	w.chaos.reboot() // some edits take effect only at the next start
	w.run(w.now + w.between(0, pick(w, []time.Duration{2 * time.Minute, 25 * time.Minute})))
	r.beginOutage("")
	w.run(r.outage.until + turnsBound)
	if quality == qualityUnready && r.outage.exits {
		w.run(w.now + hangingRetryBound)
	}
	if quality == qualityLate {
		w.run(w.now + lateTrialBound)
	}
	if r.mismatch() != "" && r.revertKeptRelease() {
		r.expectServing("revert of a kept release")
	}
	if r.mismatch() != "" && r.badReleaseMayPass() {
		r.releaseGood()
	}
	r.expectServingNow("bad release and outage")
}

// countCrashWithoutBackend is called when a container starts. A rollback resets the count.
func (r *releases) countCrashWithoutBackend(c *container, crashesLate bool) {
	if c.Name != releasedContainer {
		return
	}
	if !crashesLate {
		delete(r.crashesWithoutBackend, c.key.Name)
	} else if !r.backendReady() {
		r.crashesWithoutBackend[c.key.Name]++
	}
}

// badReleaseMayPass reports whether a limit lets a bad release, or a part of it, into the good revision. Only the user can then replace it.
func (r *releases) badReleaseMayPass() bool {
	return r.w.exempts(limitLongBackoff, r.reachedLongestBackoff()) || r.w.exempts(limitStalledTrial, r.trialWasStalled()) ||
		r.w.exempts(limitLateRelease, r.sidecarPassedFirst()) || r.w.exempts(limitUnstartedFile, r.goodGotUnstartedFile())
}

// sidecarPassedFirst is the limit "late release" in INVARIANTS.md.
func (r *releases) sidecarPassedFirst() bool {
	sidecar, build := r.firstStartOfRelease(r.declared.value), r.firstStartOfRelease(r.declared.build)
	return r.app.injectsProxy && sidecar != nil && build != nil && build.startedAt-sidecar.startedAt >= trialPeriod
}

// goodGotUnstartedFile is the limit "unstarted file" in INVARIANTS.md.
func (r *releases) goodGotUnstartedFile() bool {
	return r.unstartedValue != "" && r.firstStartOfRelease(r.unstartedValue) != nil
}

// firstStartOfRelease returns the first run since the last release that has the given build or value, or nil.
func (r *releases) firstStartOfRelease(buildOrValue string) (first *run) {
	for _, uid := range r.w.oracle.order {
		for _, next := range r.w.oracle.pod(uid).runs {
			matches := next.c.build() == buildOrValue || next.c.value == buildOrValue
			if matches && next.startedAt >= r.trials.releasedAt && (first == nil || next.startedAt < first.startedAt) {
				first = next
			}
		}
	}
	return first
}

// trialWasStalled is the limit "stalled trial" in INVARIANTS.md.
func (r *releases) trialWasStalled() bool {
	for _, uid := range r.w.oracle.order {
		crashes, last := map[string]int{}, map[string]*run{}
		for _, next := range r.w.oracle.pod(uid).runs {
			name := next.c.Name
			if !next.c.hasQuality(qualityLate) || next.startedAt < r.trials.releasedAt || crashes[name] >= exitsToFail {
				delete(last, name)
				continue
			}
			if before := last[name]; before != nil && before.exitedAt < r.disturbedUntil && next.startedAt-before.exitedAt >= trialPeriod {
				return true
			}
			last[name] = next
			if next.selfExited {
				crashes[name]++
			}
		}
	}
	return false
}

// reachedLongestBackoff is the limit "long back-off" in INVARIANTS.md.
func (r *releases) reachedLongestBackoff() bool {
	const crashesBeforeLongestBackoff = 6 // their delays are 0, 10, 20, 40, 80 and 160 seconds
	for _, count := range r.crashesWithoutBackend {
		if count >= crashesBeforeLongestBackoff {
			return true
		}
	}
	return false
}

func (r *releases) expectServingNow(check string) {
	if text := r.w.awaitStable(0, r.mismatch); text != "" {
		r.w.violate(check, "%s; want %+v, declared %+v, for %+v", text, r.served, r.declared, r.app)
	}
}
