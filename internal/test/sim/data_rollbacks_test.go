package sim

import (
	"testing"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
)

// TestDataRollbacks releases builds of an application whose claim is copied before a release, and restored after a failure.
// Every container writes to the claim when it starts, so every new build migrates the data. claimModel checks INV-47.
func TestDataRollbacks(t *testing.T) {
	needs.Long(t)
	runSeeds(t, defaultSeeds/3, withDataRollbacks(t))
	// The migrating release is postponed before it was ready, and its claim is restored.
	runSeed(t, t.Name(), 1460, withDataRound(t, func(*dataRollbacks) {}))
	// After the loss of the state file, a release is replaced between becoming ready and becoming available.
	runSeed(t, t.Name(), 710170227, withDataRollbacks(t))
	runSeed(t, t.Name(), 1, withDataRound(t, (*dataRollbacks).correctUnreadyRelease))
	runSeed(t, t.Name(), 1, withDataRound(t, (*dataRollbacks).crashBeforeCopy))
	runSeed(t, t.Name(), 1, withDataRound(t, (*dataRollbacks).failAfterRestore))
	runSeed(t, t.Name(), 1, withDataRound(t, (*dataRollbacks).revertDuringCrash))
	runSeed(t, t.Name(), 1, withDataRound(t, (*dataRollbacks).raceWithRevert))
	runSeed(t, t.Name(), 1, withDataRound(t, (*dataRollbacks).repairBeforeRevert))
	runSeed(t, t.Name(), 1, withDataRound(t, (*dataRollbacks).retryWithoutRestore))
	runSeed(t, t.Name(), 5, withDataRound(t, (*dataRollbacks).runJobBeforeCopy))
}

func withDataRollbacks(t *testing.T) func(*simulation, uint64) {
	t.Helper()
	return withDataRound(t, (*dataRollbacks).runAnyRound)
}

// withDataRound repeats one round, which begins and ends with a good release that serves. A fixed seed of a specific round keeps its
// course when other rounds change.
func withDataRound(t *testing.T, round func(*dataRollbacks)) func(*simulation, uint64) {
	t.Helper()
	return func(w *simulation, seed uint64) {
		withReleases(t)(w, seed)
		d := &dataRollbacks{w: w, r: w.releases, claim: newClaimModel(w), seed: seed}
		d.key = apps.Key{Kind: "Deployment", NamespacedName: defaultKey("app")}
		d.r.app = newApplication(w, claimDeployment)
		if seed%2 == 0 {
			d.r.app.kind, d.key.Kind = statefulSet, "StatefulSet"
		}
		d.r.app.replicas, d.r.app.forcesRollback, d.r.app.copiesData = 1, false, true
		d.r.app.migratesInInit = w.chance(0.3)
		if w.chance(0.3) {
			d.claim.write(nil) // the first install finds data
		}
		w.claim, d.r.releasesInHaste = d.claim, true
		d.r.round = func(r *releases) {
			d.claim.beginRound(r.served.build)
			round(d)
			d.claim.beginRound(r.served.build) // for the migration that follows the last round
		}
	}
}

// dataPod is the only pod of the application.
const dataPod = "app-0"

// dataRollbacks models the user of TestDataRollbacks. The manifests and the programs are those of TestReleases.
type dataRollbacks struct {
	w        *simulation
	r        *releases
	claim    *claimModel
	key      apps.Key
	seed     uint64
	rounds   int  // begun so far
	commands int  // numbers the Jobs and the restarts
	stopped  bool // by `nodelet stop`
}

func (d *dataRollbacks) runAnyRound() {
	kinds := []func(){
		d.releaseGood, d.releaseBad, d.retryWithoutRestore, d.raceWithRevert, d.raceWithRevert, d.repairBeforeRevert, d.loseResultOfCopy,
		d.releaseInTrouble, d.releaseInTrouble, d.releaseInTrouble,
		d.correctServedRelease, d.releaseDuringJobs, d.releaseWithoutRoom, d.releaseWithoutHistory, d.upgradeInTwoSteps,
	}
	if d.rounds++; d.rounds == rounds { // the last round follows the seed, so that the default seeds have every kind
		kinds[d.seed%uint64(len(kinds))]()
	} else {
		pick(d.w, kinds)()
	}
}

func (d *dataRollbacks) publish(next release) { d.r.publishWithoutFaults(next) }

// chooseFaults allows slow tasks, failing tasks, or interruptions at their steps. Several together could exceed the limit of a task.
func (d *dataRollbacks) chooseFaults() {
	c := d.w.chaos
	interrupted := taskFaults{remaining: d.w.rng.IntN(4), interruptions: []func(){c.reboot, c.crashKeepingState, d.claim.fillDisk}}
	d.claim.faults = pick(d.w, []taskFaults{{slow: true}, {failureRate: 0.3}, interrupted, interrupted, interrupted})
}

// releaseGood checks that a good release keeps its own data, and that its copy takes the place of the earlier copies.
func (d *dataRollbacks) releaseGood() {
	m, dir, since := d.claim, d.claim.dir, d.w.now
	d.chooseFaults()
	m.room = pick(d.w, []room{ampleRoom, roomOfSpare})
	d.passGoodRelease()
	if m.mayRestoreNothing {
		return
	}
	kept := m.keptCopies()
	if len(kept) != 1 || kept[0].madeAt < since || m.dir != dir {
		d.w.violate("INV-47", "a good release has left the copies %v, and has turned the claim %s into %s", kept, dir, m.dir)
	}
}

// passGoodRelease releases a good build, and waits for the end of its trial. If the copy has no room, the user makes room.
func (d *dataRollbacks) passGoodRelease() {
	w, m := d.w, d.claim
	d.r.served = d.r.newBuild(qualityGood)
	d.publish(d.r.served)
	for {
		since := w.now
		w.awaitStable(releaseBound, func() string {
			if m.lackedRoomAt >= since {
				return ""
			}
			return d.r.mismatch()
		})
		if m.lackedRoomAt < since || d.r.mismatch() == "" {
			break
		}
		m.room, m.faults.remaining = ampleRoom, 0
		d.restart()
	}
	d.r.expectServing("good release")
	m.faults.remaining = 0
	w.run(w.now + trialPeriod + 3*time.Minute)
}

// releaseBad releases a build that is never ready. The user may correct it in vain, revert it, or try it again.
func (d *dataRollbacks) releaseBad() {
	w, qualities := d.w, []string{qualityCrash, qualityUnready}
	d.expectRestore(func() {
		d.publish(d.r.newBuild(pick(w, qualities)))
		if w.chance(0.4) {
			w.run(w.now + w.between(0, pick(w, []time.Duration{10 * time.Second, time.Minute})))
			d.publish(pick(w, []release{d.r.served, d.r.newBuild(pick(w, qualities))}))
		}
	})
	if d.r.declared != d.r.served && !d.claim.mayRestoreNothing && w.chance(0.5) {
		d.expectRestore(d.restart)
	}
	if d.claim.mayRestoreNothing {
		d.passGoodRelease()
	}
}

// correctUnreadyRelease corrects a release while its copy is restorable. The correction must start on restored data.
func (d *dataRollbacks) correctUnreadyRelease() {
	d.publish(d.r.newBuild(qualityUnready))
	d.w.run(d.w.now + time.Minute)
	since := d.w.now
	d.passGoodRelease()
	d.expectCopy(since, "the correction of an unready release")
}

// revertDuringCrash kills the agent as soon as an unready release runs, and reverts that release before the next agent starts.
func (d *dataRollbacks) revertDuringCrash() {
	w := d.w
	next := d.r.newBuild(qualityUnready)
	d.publish(next)
	d.r.awaitBuild(next.build)
	w.chaos.crashKeepingState()
	d.revert()
	w.run(w.now + 3*time.Minute)
	d.passGoodRelease()
}

// expectRestore checks that the good revision serves the earlier data after a failure, and that the release is not retried.
func (d *dataRollbacks) expectRestore(fail func()) {
	w := d.w
	d.chooseFaults()
	fail()
	w.run(w.now + time.Minute)
	text := w.awaitStable(releaseBound+2*taskLimit, d.r.mismatch)
	d.claim.faults.remaining = 0
	w.run(w.now + 12*time.Minute) // beyond the second retry
	if d.claim.mayRestoreNothing {
		return
	}
	if text != "" {
		w.violate("INV-47", "after a release that was never ready, %s", text)
	}
	d.r.expectServingNow("restore")
	for _, x := range d.claim.dir.writes[d.claim.earlierWrites:] {
		if x.build() != d.r.served.build {
			w.violate("INV-47", "the good revision serves data that %s has written", x)
		}
	}
}

// raceWithRevert aims at the moment when a copy stops being restorable. A Job, a repair or the release's readiness comes shortly
// before a revert, while a full disk and a crash may lose the agent's record of that event.
func (d *dataRollbacks) raceWithRevert() {
	w, m := d.w, d.claim
	becomesReady := w.chance(0.5)
	d.publish(d.r.newBuild(qualityUnready))
	for deadline := w.now + time.Minute; m.restorable == nil && w.now < deadline; {
		w.run(w.now + 100*time.Millisecond)
	}
	w.run(w.now + 10*time.Second)
	if becomesReady || w.chance(0.5) {
		m.fillDisk()
	}
	if c := w.runningLocal(dataPod, releasedContainer); c != nil && becomesReady {
		c.healthyAt = w.now
	} else {
		pick(w, []func(){d.runJob, d.repair})()
	}
	w.run(w.now + w.between(5*time.Second, 30*time.Second))
	pick(w, []func(){w.chaos.reboot, w.chaos.reboot, w.chaos.crashKeepingState, func() {}})()
	d.revert()
	w.run(w.now + 3*time.Minute)
	w.converge(m.busy)
	d.passGoodRelease()
}

// repairBeforeRevert edits the data of an unready release by hand. The revert must not displace that edit.
func (d *dataRollbacks) repairBeforeRevert() {
	w := d.w
	d.publish(d.r.newBuild(qualityUnready))
	w.run(w.now + time.Minute)
	d.editWhileStopped(func() {}) // a restore would end the copy too, and so hide whether the stop does
	w.run(w.now + time.Minute)
	d.revert()
	w.run(w.now + 2*time.Minute)
	d.passGoodRelease()
}

// releaseInTrouble mixes releases with a random selection of commands and faults. Any outcome that keeps INV-47 is correct, but
// the pod must not wait for ever, and a good release must end the trouble.
func (d *dataRollbacks) releaseInTrouble() {
	w, c := d.w, d.w.chaos
	steps := []func(){c.reboot, c.crashKeepingState, d.claim.fillDisk}
	for _, step := range []func(){
		d.releaseAny, d.revert, d.restart, d.runJob, d.repair, d.scaleToZero, d.deleteDirectory,
		d.editTemplate, d.runOutOfRoom, d.relieveDiskPressure, d.loseState, d.beginOutage, d.r.disturbRuntime, c.outage,
	} {
		if w.chance(0.35) {
			steps = append(steps, step)
		}
	}
	d.claim.faults = taskFaults{remaining: w.rng.IntN(6), interruptions: steps, failureRate: pick(w, []float64{0, 0, 0.1})}
	d.releaseAny()
	for range 2 + w.rng.IntN(6) {
		w.run(w.now + w.between(0, pick(w, []time.Duration{5 * time.Second, 40 * time.Second, 6 * time.Minute})))
		pick(w, steps)()
	}
	w.run(max(w.now+w.between(2*time.Minute, 12*time.Minute), d.r.outage.until))
	d.claim.faults, d.claim.room = taskFaults{}, ampleRoom
	w.run(max(w.now, d.r.disturbedUntil, d.r.outage.until))
	w.converge(d.claim.busy)
	d.passGoodRelease()
}
