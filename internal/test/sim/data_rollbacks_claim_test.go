package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync"
)

// claimModel models the directories of one claim and the tasks that change them, and checks INV-47. It never reads the agent's history.
type claimModel struct {
	w      *simulation
	dir    *directory            // at the claim's path
	beside map[string]*directory // copies and displaced data, by name
	copies []*directory          // all that were begun, oldest first
	tasks  []*claimTask
	faults taskFaults
	room   room
	// reportedReady is when a pod status first had a container as ready, by the ID in that status.
	reportedReady map[string]simTime

	// delivered and holds are what the agent has last read in the manifests.
	delivered release
	holds     bool
	// releasedAt is when the agent last got a release or a restart, and imageChangedAt when it last got another image name.
	releasedAt, imageChangedAt simTime
	// forgottenAt is when the agent may last have lost the workload's history, and lackedRoomAt when a copy last had no room.
	forgottenAt, lackedRoomAt simTime
	// restoreHungAt is when a restore last hung, which the agent cannot tell from a restore that has taken effect.
	restoreHungAt simTime

	claimRound
}

// claimRound is what the model knows about the current round, which begins with a good release that serves.
type claimRound struct {
	goodBuild string
	// earlierWrites is the number of writes that the claim had when the round began.
	earlierWrites int
	// restorable is the copy that the agent must restore before it starts another image, or nil.
	restorable *directory
	// mayRestoreNothing means that an event allows the agent to restore nothing. isObstructed means that an event can also prevent a copy.
	mayRestoreNothing, isObstructed bool
	// restoredAt is when a restore last displaced the writes of the delivered image.
	restoredAt simTime
}

type directory struct {
	id     string
	writes []*write
	// lastTry is the latest attempt to copy the directory, or nil.
	lastTry *copyTry

	// The other fields describe a copy. madeAt is when the agent got the result, or zero.
	madeAt simTime
	// halfMade marks an unfinished copy, and displaced marks the data that a restore has moved aside.
	halfMade, displaced bool
	// wasRestorable means that the copy has been [claimRound.restorable], and so was not made for a correction.
	wasRestorable bool
	// isLeftToUser means that the agent need not remove the copy, because a task has failed or the history is lost.
	isLeftToUser bool
	// erasedUnderPressure means that the agent has offered the copy to the evictor, and so must never try to restore it.
	erasedUnderPressure bool
	// wasRestored means that the copy has become the claim, and awaitsStart that the application has not started on it since.
	wasRestored, awaitsStart bool
}

func (d *directory) String() string { return d.id }

// copyTry is a copy that has ended, after which an image may start.
type copyTry struct {
	image     string
	at        simTime
	writes    int // the number of writes that the directory had
	succeeded bool
}

// write is all that a container has written, or an edit by hand if the container is nil.
type write struct {
	c  *container
	at simTime
	// fileTime is the time that the changed file has. isBackdated means that the clock was behind then, and has caught up since.
	fileTime    time.Time
	isBackdated bool
}

func (x *write) byApplication() bool { return x.c != nil && x.c.key.Name == dataPod }

// build returns the application's build that has written, or "".
func (x *write) build() string {
	if !x.byApplication() {
		return ""
	}
	return x.c.build()
}

// image returns the image name of a write by the application.
func (x *write) image() string { return x.c.spec.Image }

// ofApplication returns the writes of the application's containers.
func ofApplication(writes []*write) []*write {
	return slices.DeleteFunc(slices.Clone(writes), func(x *write) bool { return !x.byApplication() })
}

// lastImage returns the image name of the application's last write, or "".
func lastImage(writes []*write) string {
	for _, x := range slices.Backward(writes) {
		if x.byApplication() {
			return x.image()
		}
	}
	return ""
}

func (x *write) String() string {
	if x.c == nil {
		return "the user"
	}
	return fmt.Sprintf("%s of %s with build %s", x.c.ID, x.c.key.Name, x.c.build())
}

func newClaimModel(w *simulation) *claimModel {
	return &claimModel{w: w, dir: &directory{id: "original"}, beside: map[string]*directory{}, reportedReady: map[string]simTime{}}
}

func (m *claimModel) beginRound(goodBuild string) {
	m.claimRound = claimRound{goodBuild: goodBuild, earlierWrites: len(m.dir.writes)}
	m.faults, m.room = taskFaults{}, ampleRoom
}

func (m *claimModel) allowNoRestore() { m.mayRestoreNothing, m.restorable = true, nil }

// obstruct records an event that can prevent a copy without a failed task.
func (m *claimModel) obstruct() {
	m.isObstructed = true
	m.allowNoRestore()
}

// forget records that the agent may lose the workload's history, and with it the good revision and the list of copies.
func (m *claimModel) forget() {
	m.forgottenAt = m.w.now
	m.allowNoRestore()
	for _, copied := range m.copies {
		copied.isLeftToUser = true
	}
}

// keptCopies returns the copies on the disk that the agent is responsible for.
func (m *claimModel) keptCopies() (kept []*directory) {
	for _, name := range sortedKeys(m.beside) {
		if dir := m.beside[name]; dir.madeAt > 0 && !dir.displaced && !dir.isLeftToUser {
			kept = append(kept, dir)
		}
	}
	return kept
}

// nextCopyIsRestorable reports whether a copy that ends now must be restorable.
func (m *claimModel) nextCopyIsRestorable() bool {
	isMigration := func(x *write) bool { return x.build() != m.goodBuild }
	hasGoodData := m.goodBuild != "" && !slices.ContainsFunc(m.dir.writes[m.earlierWrites:], isMigration)
	returnsAfterRestore := m.restoredAt > m.releasedAt
	return hasGoodData && !m.mayRestoreNothing && !returnsAfterRestore
}

func (m *claimModel) recordTry(succeeded bool) {
	m.dir.lastTry = &copyTry{image: m.delivered.image, at: m.w.now, writes: len(m.dir.writes), succeeded: succeeded}
}

// fillDisk can prevent a copy or its record. Once the release has started, a full disk only delays the restore.
func (m *claimModel) fillDisk() {
	if m.restorable == nil || len(m.writtenSince(m.restorable)) == 0 {
		m.allowNoRestore()
	}
	m.isObstructed = true
	m.w.chaos.fillDisk()
}

func mountsClaim(c *container) bool {
	return slices.ContainsFunc(c.spec.VolumeMounts, func(v corev1.VolumeMount) bool { return v.Name == dataVolume })
}

// mountedBy returns a running container that mounts the claim, or nil.
func (m *claimModel) mountedBy() *container {
	for _, c := range m.w.node.containers {
		if c.alive && mountsClaim(c) {
			return c
		}
	}
	return nil
}

func (m *claimModel) write(c *container) {
	x := m.w.dataChanges.newWrite(c)
	m.w.logf("  %s writes to %s", x, m.dir.id)
	m.dir.writes = append(m.dir.writes, x)
}

// writtenSince returns the claim's writes that a copy lacks.
func (m *claimModel) writtenSince(copied *directory) []*write {
	return slices.DeleteFunc(slices.Clone(m.dir.writes), func(x *write) bool { return slices.Contains(copied.writes, x) })
}

func (m *claimModel) readyAt(x *write) simTime { return m.reportedReady[x.c.statusID()] }

func (m *claimModel) wasReady(x *write) bool { return x.byApplication() && m.readyAt(x) > 0 }

// lastServed returns the build that was last ready on a directory's data.
func (m *claimModel) lastServed(dir *directory) string {
	for _, x := range slices.Backward(dir.writes) {
		if m.wasReady(x) {
			return x.build()
		}
	}
	return ""
}

func (m *claimModel) onStart(c *container) {
	if m == nil || !mountsClaim(c) {
		return
	}
	m.checkUnmounted()
	if c.key.Name == dataPod {
		m.checkNotMigrated(c)
		m.checkStartAfterRestore(c)
		m.checkCopied(c)
		m.dir.awaitsStart = false
	} else {
		m.w.exitAfter(c, m.w.between(time.Second, time.Minute)) // a Job
	}
	m.write(c)
}

func (m *claimModel) onManifests(declared release, holds bool) {
	if m == nil {
		return
	}
	if !declared.sameManifests(m.delivered) {
		m.releasedAt = m.w.now
	}
	if declared.image != m.delivered.image {
		m.imageChangedAt = m.w.now
	}
	m.delivered, m.holds = declared, holds
}

// onEvent records the copies and restores that fail without the result of a task. The warning excuses a missing copy only if the
// round has had a cause for it.
func (m *claimModel) onEvent(e podmanager.RecordEvent) {
	switch {
	case m == nil:
	case m.faults.atEvent[e.Reason] != nil:
		m.w.after(0, m.faults.atEvent[e.Reason])
		delete(m.faults.atEvent, e.Reason)
	case e.Reason == "ClaimCopyFailed" && m.isObstructed && !strings.Contains(e.Message, noRoomText):
		m.recordTry(false)
		m.allowNoRestore()
	case e.Reason == "ClaimRestoreFailed" && len(m.copies) > 0:
		m.copies[len(m.copies)-1].isLeftToUser = true
	}
}

func (m *claimModel) onReport(r podsync.Report) {
	if m == nil {
		return
	}
	for _, s := range r.Status.ContainerStatuses {
		if s.Ready && m.reportedReady[s.ContainerID] == 0 {
			m.reportedReady[s.ContainerID] = m.w.now
		}
	}
}

// busy describes a task that runs or a pod that waits, or returns "".
func (m *claimModel) busy() string {
	if i := slices.IndexFunc(m.tasks, m.blocksPod); i >= 0 {
		return fmt.Sprintf("task %+v runs", m.tasks[i].Task)
	}
	startsOrRuns := func(x *write) bool { return x.byApplication() && (x.c.alive || m.w.now-x.c.run.exitedAt < maxDowntime) }
	if !slices.ContainsFunc(m.dir.writes, startsOrRuns) {
		return "the application does not start"
	}
	return ""
}
