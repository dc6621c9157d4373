package sim

import (
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// This file has the rounds of TestDataRollbacks that aim at the rules for making a copy.

// historyLifetime is how long the agent remembers a workload that was removed.
const historyLifetime = time.Hour

// expectCopy checks that the claim has been copied since the given time, and returns the latest attempt.
func (d *dataRollbacks) expectCopy(since simTime, occasion string) *copyTry {
	try := d.claim.dir.lastTry
	if try == nil || try.at < since || !try.succeeded {
		d.w.violate("INV-47", "%s has got no copy", occasion)
	}
	return try
}

// correctServedRelease corrects a release that has failed after it was ready, and that stays because of its migration. The
// correction fails too. The copies for corrections must not take the place of the copy of the good revision's data.
func (d *dataRollbacks) correctServedRelease() {
	w, m := d.w, d.claim
	since, good := w.now, d.r.served
	d.publish(d.r.newBuild(qualityLate))
	w.run(w.now + w.between(4*time.Minute, 6*time.Minute))
	d.expectCopy(since, "a release")
	first := m.copies[len(m.copies)-1]

	since = w.now
	d.publish(d.r.newBuild(pick(w, []string{qualityCrash, qualityUnready})))
	w.run(w.now + w.between(time.Minute, 3*time.Minute))
	d.expectCopy(since, "the correction of a release that has served")
	pick(w, []func(){d.restart, d.editTemplate, w.chaos.reboot, d.revert})()
	w.run(w.now + 3*time.Minute)

	isReverted := d.r.declared == good
	d.passGoodRelease()
	if kept := m.keptCopies(); !isReverted && !slices.Equal(kept, []*directory{first}) {
		w.violate("INV-47", "a good correction has left the copies %v instead of %s", kept, first)
	}
}

// retryWithoutRestore lets a Job end the copy of a release that crashes at once, so that the release is rolled back without its
// data. Its retries need no further copy, but a restart after the good revision has served does.
func (d *dataRollbacks) retryWithoutRestore() {
	w := d.w
	d.claim.faults.atEvent = map[string]func(){"ClaimCopied": d.runJob}
	next := d.r.newBuild(qualityCrash)
	w.dataChanges.readingBuilds[next.build] = true
	d.publish(next)
	w.run(w.now + w.between(5*time.Minute, 15*time.Minute))
	d.restart()
	w.run(w.now + 2*time.Minute)
	d.passGoodRelease()
}

// loseResultOfCopy fills the disk just before a copy returns, and kills the agent, whose successor may then repeat the copy.
func (d *dataRollbacks) loseResultOfCopy() {
	w, m := d.w, d.claim
	m.faults.afterEffect = func(claims.TaskKind) {
		m.faults.afterEffect = nil
		m.fillDisk()
		w.after(w.between(5*time.Second, 15*time.Second), w.chaos.crashKeepingState)
	}
	d.publish(d.r.newBuild(qualityUnready))
	w.run(w.now + 4*time.Minute)
	d.passGoodRelease()
}

// crashBeforeCopy reboots as the old pod is replaced, so that the next agent can delete that pod without a flush. That agent then
// crashes, and its successor may run the old pod again.
func (d *dataRollbacks) crashBeforeCopy() {
	since, c := d.w.now, d.w.chaos
	d.claim.faults.atEvent = map[string]func(){"Replacing": c.reboot, pod.ReasonCopyingClaim: func() {
		d.w.after(time.Millisecond, c.crashKeepingState) // the start of the copy is stored by then
	}}
	d.passGoodRelease()
	d.expectCopy(since, "a release after a crash")
}

// failAfterRestore makes a restore fail or hang after it has exchanged the directories. The release then stays.
func (d *dataRollbacks) failAfterRestore() {
	w, m := d.w, d.claim
	m.faults.afterEffect = func(kind claims.TaskKind) {
		if kind == claims.Restore {
			m.faults = taskFaults{failureRate: 0.6}
			w.after(time.Second, func() { m.faults = taskFaults{} })
		}
	}
	d.publish(d.r.newBuild(qualityUnready))
	w.run(w.now + releaseBound + time.Minute)
	d.passGoodRelease()
}

// releaseDuringJobs starts Jobs shortly before and after a release. The old pod is ready, so no Job may cost the release its copy.
func (d *dataRollbacks) releaseDuringJobs() {
	w, m := d.w, d.claim
	old, since, earlier := w.runningLocal(dataPod, releasedContainer), w.now, len(m.dir.writes)
	if w.chance(0.7) {
		d.runJob()
		w.run(w.now + w.between(0, 5*time.Second))
	}
	for range 3 {
		w.after(w.between(0, pick(w, []time.Duration{3 * time.Second, time.Minute})), d.runJob)
	}
	if w.chance(0.3) {
		w.after(w.between(0, 20*time.Second), w.chaos.crashKeepingState)
	}
	d.passGoodRelease()
	try := d.expectCopy(since, "a release during Jobs")
	for _, x := range m.dir.writes[earlier:try.writes] {
		if x.c.run.exitedAt > old.run.exitedAt {
			w.violate("INV-47", "%s has run between the stop of the old pod and the copy", x)
		}
	}
}

// runJobBeforeCopy also starts a Job between the stop of the old pod and the copy.
func (d *dataRollbacks) runJobBeforeCopy() {
	d.claim.faults.atEvent = map[string]func(){"Replacing": d.runJob}
	d.releaseDuringJobs()
}

// releaseWithoutRoom checks that a release whose copy has no room fails without a start and without a retry. Once there is room, a
// restart tries the release again.
func (d *dataRollbacks) releaseWithoutRoom() {
	w, m := d.w, d.claim
	next, copies := d.r.newBuild(qualityGood), len(m.copies)
	m.room = noRoom
	d.setHold(w.chance(0.5))
	d.publish(next)
	w.run(w.now + time.Minute)
	d.r.expectServing("release without room")
	m.room = pick(w, []room{noRoom, ampleRoom})
	pick(w, []func(){w.chaos.reboot, w.chaos.crashKeepingState, func() {}})()
	w.run(w.now + 15*time.Minute) // beyond the second retry
	d.r.expectServingNow("release without room, later")
	if tries := len(m.copies) - copies; tries != 1 {
		w.violate("INV-47", "a release without room has begun %d copies", tries)
	}

	since := w.now
	m.room, d.r.served = ampleRoom, next
	d.restart()
	d.r.expectServing("restart with room")
	d.expectCopy(since, "the restart of a refused release")
	d.setHold(false)
	w.run(w.now + trialPeriod + 3*time.Minute)
}

// releaseWithoutHistory makes the agent lose the good revision. A running pod then stays, but every start counts as a new image.
func (d *dataRollbacks) releaseWithoutHistory() {
	w := d.w
	serve := func(v release, check string) {
		d.r.served, d.r.removed = v, false
		d.publish(v)
		w.run(w.now + time.Minute)
		d.r.expectServing(check)
	}
	serve(d.r.served, "revert") // the manifests may still have a failed release

	old, copies := w.runningLocal(dataPod, releasedContainer), len(d.claim.copies)
	d.loseState()
	serve(d.r.served, "lost state file")
	if !old.alive || len(d.claim.copies) > copies {
		w.violate("INV-47", "a lost state file has restarted %s, or has caused a copy", old.ID)
	}

	since := w.now
	pick(w, []func(){d.loseState, d.loseState, d.loseStateAndReboot, d.uninstall})()
	if old.alive || w.chance(0.5) {
		serve(d.r.newBuild(qualityGood), "release without a history")
	} else {
		serve(d.r.served, "start without a history")
	}
	d.expectCopy(since, "a start without a good revision")
	w.run(w.now + trialPeriod + 3*time.Minute)
}

func (d *dataRollbacks) loseStateAndReboot() {
	d.loseState()
	d.w.chaos.reboot()
}

// uninstall removes the manifests until the agent has forgotten the workload. The claim keeps its data.
func (d *dataRollbacks) uninstall() {
	d.w.logf("the user removes the application")
	d.r.removed = true
	d.w.user.notifyAgent()
	d.w.run(d.w.now + historyLifetime + 5*time.Minute)
	d.claim.forget()
}

// upgradeInTwoSteps checks that under Hold a correction starts on the data of the failed release. Without Hold, the one copy is then
// restored.
func (d *dataRollbacks) upgradeInTwoSteps() {
	w, m := d.w, d.claim
	steps := []release{d.r.newBuild(qualityCrash), d.r.newBuild(qualityCrash)}
	d.setHold(true)
	for _, step := range steps {
		d.publish(step)
		w.run(w.now + 2*time.Minute)
	}
	for _, step := range steps {
		if !slices.ContainsFunc(m.dir.writes, func(x *write) bool { return x.build() == step.build }) {
			w.violate("INV-47", "under Hold, the claim lacks the writes of %s", step.build)
		}
	}
	d.expectRestore(func() { d.setHold(false) })
	if m.mayRestoreNothing {
		d.passGoodRelease()
	}
}
