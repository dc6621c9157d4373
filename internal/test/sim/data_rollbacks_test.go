package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/podmanager"
)

// TestDataRollbacks releases builds of an application whose claim is copied before a release, and restored after a failure.
// Every container writes to the claim when it starts, so every new build migrates the data. claimModel checks INV-47.
func TestDataRollbacks(t *testing.T) {
	runSeeds(t, defaultSeeds/3, withDataRollbacks(t))
	runSeed(t, t.Name(), 17916589, withDataRollbacks(t)) // the migrating release is postponed before it was ready, and its claim is restored
	runSeed(t, t.Name(), 17916458, withDataRollbacks(t)) // the limit "unconfirmed migration"
}

func withDataRollbacks(t *testing.T) func(*simulation, uint64) {
	t.Helper()
	return func(w *simulation, seed uint64) {
		withReleases(t)(w, seed)
		d := &dataRollbacks{w: w, r: w.releases, claim: newClaimModel(w), key: apps.Key{Kind: "Deployment", NamespacedName: defaultKey("app")}}
		d.r.app = newApplication(w, claimDeployment)
		if seed%2 == 0 {
			d.r.app.kind, d.key.Kind = statefulSet, "StatefulSet"
		}
		d.r.app.replicas, d.r.app.forcesRollback, d.r.app.copiesData = 1, false, true
		d.r.app.migratesInInit = w.chance(0.3)
		d.r.round, w.claim = func(*releases) { d.runRound() }, d.claim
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
	commands int  // numbers the Jobs and the restarts
	stopped  bool // by `nodelet stop`
}

// runRound begins and ends with a good release that serves.
func (d *dataRollbacks) runRound() {
	d.claim.inDoubt, d.claim.restorable = false, nil
	pick(d.w, []func(){
		d.releaseGood, d.releaseBad, d.releaseBad, d.raceWithRevert, d.raceWithRevert, d.releaseInTrouble, d.releaseInTrouble,
	})()
	d.claim.faults = taskFaults{}
}

// newBuild returns the last good release with a new image.
func (d *dataRollbacks) newBuild(quality string) release {
	d.r.edits++
	next := d.r.served
	next.image, next.build = fmt.Sprint("app:", d.r.edits), fmt.Sprint(quality, "-", d.r.edits)
	return next
}

// publish releases without faults of the runtime, which could postpone the release.
func (d *dataRollbacks) publish(next release) {
	d.r.publish(next)
	d.w.chaos.on, d.r.disturbedUntil = false, d.w.now
}

// chooseFaults allows slow tasks, failing tasks, or interruptions at their steps. Several together could exceed the limit of a task.
func (d *dataRollbacks) chooseFaults() {
	c := d.w.chaos
	interrupted := taskFaults{remaining: d.w.rng.IntN(4), interruptions: []func(){c.reboot, c.crashKeepingState, d.claim.fillDisk}}
	d.claim.faults = pick(d.w, []taskFaults{{slow: true}, {failureRate: 0.3}, interrupted, interrupted, interrupted})
}

// releaseGood checks that a good release gets a copy, keeps its own data, and leaves no copy behind.
func (d *dataRollbacks) releaseGood() {
	before, copies, dir := sortedKeys(d.claim.beside), d.claim.copies, d.claim.dir
	d.chooseFaults()
	d.passGoodRelease()
	after := sortedKeys(d.claim.beside)
	isNew := func(name string) bool { return !slices.Contains(before, name) }
	copiedAndRemoved := d.claim.copies > copies && !slices.ContainsFunc(after, isNew)
	if !d.claim.inDoubt && (!copiedAndRemoved || d.claim.dir != dir) {
		d.w.violate("INV-47", "a good release made %d copies, turned %v into %v, and the claim %s into %s",
			d.claim.copies-copies, before, after, dir.id, d.claim.dir.id)
	}
}

func (d *dataRollbacks) passGoodRelease() {
	d.r.served = d.newBuild(qualityGood)
	d.publish(d.r.served)
	d.r.expectServing("good release")
	d.claim.faults.remaining = 0
	d.w.run(d.w.now + trialPeriod + 3*time.Minute)
}

// releaseBad releases a build that is never ready. The user may correct it in vain, revert it, or try it again.
func (d *dataRollbacks) releaseBad() {
	w, qualities := d.w, []string{qualityCrash, qualityUnready}
	d.expectRestore(func() {
		d.publish(d.newBuild(pick(w, qualities)))
		if w.chance(0.4) {
			w.run(w.now + w.between(0, pick(w, []time.Duration{10 * time.Second, time.Minute})))
			d.publish(pick(w, []release{d.r.served, d.newBuild(pick(w, qualities))}))
		}
	})
	if d.r.declared != d.r.served && !d.claim.inDoubt && w.chance(0.5) {
		d.expectRestore(d.restart)
	}
	if d.claim.inDoubt {
		d.passGoodRelease()
	}
}

// expectRestore checks that the good revision serves the earlier data after a failure, and that the release is not retried.
func (d *dataRollbacks) expectRestore(fail func()) {
	w, earlier := d.w, slices.Clone(d.claim.dir.writes)
	d.chooseFaults()
	fail()
	w.run(w.now + time.Minute)
	text := w.awaitStable(releaseBound+2*taskLimit, d.r.mismatch)
	d.claim.faults.remaining = 0
	w.run(w.now + 12*time.Minute) // beyond the second retry
	if d.claim.inDoubt {
		return
	}
	if text != "" {
		w.violate("INV-47", "after a release that was never ready, %s", text)
	}
	d.r.expectServingNow("restore")
	for i, x := range d.claim.dir.writes {
		if i >= len(earlier) && x.build() != d.r.served.build {
			w.violate("INV-47", "the good revision serves data that %s has written", x)
		}
	}
}

// raceWithRevert aims at the moment when a copy stops being restorable. A Job, a repair or the release's readiness comes shortly
// before a revert, while a full disk and a crash may lose the agent's record of that event.
func (d *dataRollbacks) raceWithRevert() {
	w, m := d.w, d.claim
	becomesReady := w.chance(0.5)
	d.publish(d.newBuild(qualityUnready))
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

// releaseInTrouble mixes releases with a random selection of commands and faults. Any outcome that keeps INV-47 is correct, but
// the pod must not wait for ever, and a good release must end the trouble.
func (d *dataRollbacks) releaseInTrouble() {
	w, c := d.w, d.w.chaos
	steps := []func(){c.reboot, c.crashKeepingState, d.claim.fillDisk}
	for _, step := range []func(){
		d.releaseAny, d.revert, d.restart, d.runJob, d.repair, d.scaleToZero, d.deleteDirectory,
		d.loseState, d.beginOutage, d.r.disturbRuntime, c.outage,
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
	d.claim.faults = taskFaults{}
	w.run(max(w.now, d.r.disturbedUntil, d.r.outage.until))
	w.converge(d.claim.busy)
	d.passGoodRelease()
}

func (d *dataRollbacks) releaseAny() {
	quality := pick(d.w, []string{qualityGood, qualityCrash, qualityUnready, qualityUnready, qualityLate})
	if d.w.chance(0.2) {
		d.publish(d.r.edit(quality)) // also a moved tag or an edited value
	} else {
		d.publish(d.newBuild(quality))
	}
}

func (d *dataRollbacks) revert() { d.publish(d.r.served) }

func (d *dataRollbacks) beginOutage() { d.r.beginOutage(d.r.served.build) }

func (d *dataRollbacks) restart() {
	if d.commands++; d.w.agent == nil {
		return
	}
	d.r.trials.releasedAt = d.w.now
	d.w.send(controller.RestartWorkload{Key: d.key, Token: fmt.Sprint("restart-", d.commands)})
}

// runJob models `nodelet create job`.
func (d *dataRollbacks) runJob() {
	if d.commands++; d.w.agent == nil {
		return
	}
	e := controller.RunCommand{From: d.key, Job: fmt.Sprint("job-", d.commands), Container: releasedContainer, Command: []string{"repair"}}
	if _, err := e.Check(d.w.agent.controllers); err == nil {
		d.claim.doubt()
		d.w.send(e)
	}
}

// repair stops the pod, edits the data by hand, and starts the pod again.
func (d *dataRollbacks) repair() {
	w, key := d.w, defaultKey(dataPod)
	record := podmanager.Stopped{Since: w.wall(), Cluster: new(false)}
	canStop := w.agent != nil && !d.stopped && w.agent.manager.Find(key).Desired != nil
	if !canStop || !w.persistSuspension(podmanager.ReasonStopped, key, encode(record)) {
		return
	}
	d.stopped = true
	d.claim.doubt()
	w.send(podmanager.Stop{Key: key, Stopped: record})
	resume := func() bool {
		if w.agent == nil || w.disk.SaveEntries(podmanager.ReasonStopped, nil, []string{key.String()}) != nil {
			return false
		}
		d.stopped = false
		w.send(podmanager.Resume{Key: key})
		return true
	}
	d.retry(func() bool {
		isStopped := w.disk.entries[podmanager.ReasonStopped][key.String()] != nil // a lost state file resumes the pod
		if isStopped && d.claim.mountedBy() != nil {
			return false
		}
		if isStopped {
			d.claim.write(nil)
		}
		d.retry(resume)
		return true
	})
}

// retry calls attempt every few seconds until it succeeds.
func (d *dataRollbacks) retry(attempt func() bool) {
	d.w.after(d.w.between(0, 10*time.Second), func() {
		if !attempt() {
			d.retry(attempt)
		}
	})
}

func (d *dataRollbacks) scaleToZero() {
	scale := func(replicas int) {
		d.w.logf("the user scales to %d", replicas)
		d.r.app.replicas = replicas
		d.w.user.notifyAgent()
	}
	d.claim.doubt()
	scale(0)
	d.w.after(d.w.between(0, time.Minute), func() { scale(1) })
}

// deleteDirectory models `nodelet claims delete` for a copy or for displaced data.
func (d *dataRollbacks) deleteDirectory() {
	m := d.claim
	if d.w.agent == nil || len(m.beside) == 0 || len(m.tasks) > 0 {
		return
	}
	name := pick(d.w, sortedKeys(m.beside))
	if _, isRefused := d.w.agent.controllers.OwnerOfActiveCopy(defaultKey(name)); isRefused {
		return
	}
	delete(m.beside, name)
	d.w.send(controller.ClaimDeleted{Key: defaultKey(name)})
}

func (d *dataRollbacks) loseState() {
	d.claim.doubt()
	d.w.chaos.crashLosingState(1)
}
