package sim

import (
	"fmt"
	"reflect"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file has the commands, the edits and the mishaps from which the rounds of TestDataRollbacks are composed.

func (d *dataRollbacks) releaseAny() {
	quality := pick(d.w, []string{qualityGood, qualityCrash, qualityUnready, qualityUnready, qualityLate})
	if d.w.chance(0.2) {
		d.publish(d.r.edit(quality)) // also a moved tag or an edited value
	} else {
		d.publish(d.r.newBuild(quality))
	}
}

func (d *dataRollbacks) revert() { d.publish(d.r.served) }

// editTemplate begins a new release with the same images.
func (d *dataRollbacks) editTemplate() {
	d.commands++
	next := d.r.declared
	next.restartedAt = fmt.Sprint("command-", d.commands)
	d.publish(next)
}

// setHold adds or removes the annotation on-failure: Hold.
func (d *dataRollbacks) setHold(holds bool) {
	d.w.logf("the user sets Hold to %t", holds)
	d.r.app.holds = holds
	d.w.user.notifyAgent()
}

func (d *dataRollbacks) runOutOfRoom() { d.claim.room = pick(d.w, []room{noRoom, roomOfSpare}) }

func (d *dataRollbacks) beginOutage() { d.r.beginOutage(d.r.served.build) }

func (d *dataRollbacks) restart() {
	d.commands++
	if d.w.agent == nil {
		return
	}
	d.r.trials.releasedAt, d.claim.releasedAt = d.w.now, d.w.now
	d.w.send(controller.RestartWorkload{Key: d.key, Token: fmt.Sprint("restart-", d.commands)})
}

// runJob models `nodelet create job`.
func (d *dataRollbacks) runJob() {
	d.commands++
	if d.w.agent == nil {
		return
	}
	e := controller.RunCommand{From: d.key, Job: fmt.Sprint("job-", d.commands), Container: releasedContainer, Command: []string{"repair"}}
	if _, err := e.Check(d.w.agent.controllers); err == nil {
		d.claim.obstruct()
		d.w.send(e)
	}
}

// repair edits the data by hand, and also asks for the restore of the claim.
func (d *dataRollbacks) repair() { d.editWhileStopped(d.askToRestore) }

// editWhileStopped stops the pod, edits the data by hand, and starts the pod again. It calls meanwhile until the pod has stopped.
func (d *dataRollbacks) editWhileStopped(meanwhile func()) {
	w, key := d.w, defaultKey(dataPod)
	record := podmanager.Stopped{Since: w.wall(), Cluster: new(false)}
	canStop := w.agent != nil && !d.stopped && w.agent.manager.Find(key).Desired != nil
	if !canStop || !w.persistSuspension(podmanager.ReasonStopped, key, encode(record)) {
		return
	}
	d.stopped = true
	d.claim.allowNoRestore()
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
		meanwhile()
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

// askToRestore models the request of `nodelet claims restore`, which the agent must refuse while a container mounts the claim.
func (d *dataRollbacks) askToRestore() {
	if d.w.agent == nil {
		return
	}
	key := defaultKey(dataVolume)
	if d.r.app.kind == statefulSet {
		key.Name = apps.ReplicaClaimName(dataVolume, dataPod)
	}
	references, use := d.w.agent.controllers.InUse(), d.w.agent.controllers.UseOfClaim(key, true)
	if !references.PodsKnown() || references.UnsyncedLocalSource() != "" || !reflect.ValueOf(use).IsZero() {
		return
	}
	if c := d.claim.mountedBy(); c != nil {
		d.w.violate("INV-31", "a command may restore the claim, which %s of %s mounts", c.ID, c.key.Name)
	}
	d.w.send(controller.ClaimRestoreBegan{Key: key})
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
	d.claim.allowNoRestore()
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

// relieveDiskPressure erases the copies that the agent offers to the evictor.
func (d *dataRollbacks) relieveDiskPressure() {
	if d.w.agent == nil {
		return
	}
	for _, key := range d.w.agent.controllers.ErasableCopies() {
		if d.claim.beside[key.Name] == nil { // the agent skips a copy that is not on the disk
			continue
		}
		d.claim.eraseUnderPressure(key.Name)
		d.w.send(controller.ClaimDeleted{Key: key})
	}
}

func (d *dataRollbacks) loseState() {
	d.claim.forget()
	d.w.chaos.crashLosingState(1)
}
