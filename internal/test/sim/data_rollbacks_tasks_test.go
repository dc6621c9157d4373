package sim

import (
	"fmt"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller"
)

// This file runs the agent's tasks on the directories of claimModel, and injects faults into them.

// taskLimit is how long a copy or a restore may take.
const taskLimit = 10 * time.Minute

// claimTask is a task that an agent process runs.
type claimTask struct {
	claims.Task
	agent *agent
}

func (t *claimTask) movesData() bool { return t.Kind == claims.Copy || t.Kind == claims.Restore }

// room is how much space the disk has for a copy. Unlike a full disk, a lack of room does not affect the state file.
type room int

const (
	ampleRoom   room = iota
	roomOfSpare      // a copy fits in the place of the spare copy
	noRoom
)

const noRoomText = "the model's disk has no room"

type taskFaults struct {
	slow        bool    // a task takes up to nine minutes
	failureRate float64 // the chance that a step of a task hangs, and also that it fails
	// remaining limits the interruptions. Each step of a task may get any of those listed, and each save a crash or a full disk.
	interruptions []func()
	remaining     int
	// atEvent has faults that follow the next event with a given reason.
	atEvent map[string]func()
	// afterEffect, if set, is called between the effect of a task and its result.
	afterEffect func(claims.TaskKind)
}

// onSave is called in the sync loop, before and after a write of the history.
func (m *claimModel) onSave() {
	if m == nil || m.faults.remaining == 0 || !m.w.chance(0.1) {
		return
	}
	m.faults.remaining--
	m.w.logf("the save is interrupted")
	pick(m.w, []func(){m.w.chaos.reboot, m.w.chaos.crashKeepingState, m.fillDisk})()
	if m.w.agent == nil {
		panic(processKilled{})
	}
}

func (m *claimModel) maybeInterrupt() {
	if m.faults.remaining > 0 && m.w.chance(0.3) {
		m.faults.remaining--
		pick(m.w, m.faults.interruptions)()
	}
}

// run starts the tasks that are new in the set, and cancels the tasks that are missing from it.
func (m *claimModel) run(a *agent, set []claims.Task) {
	m.tasks = slices.DeleteFunc(m.tasks, func(t *claimTask) bool { return t.agent != a || !slices.Contains(set, t.Task) })
	for _, requested := range set {
		if !slices.ContainsFunc(m.tasks, func(t *claimTask) bool { return t.Task == requested }) {
			m.start(&claimTask{requested, a})
		}
	}
}

func (m *claimModel) runs(t *claimTask) bool { return t.agent.alive() && slices.Contains(m.tasks, t) }

func (m *claimModel) blocksPod(t *claimTask) bool { return m.runs(t) && t.Kind != claims.RemoveCopy }

// start runs a task in three steps: its beginning, its effect and its result.
func (m *claimModel) start(t *claimTask) {
	w := m.w
	w.logf("task %+v starts", t.Task)
	m.tasks = append(m.tasks, t)
	m.checkUnmounted()
	if t.Kind == claims.Copy {
		m.checkCopy(t.Copy)
		m.checkCopyIsNeeded()
		m.beside[t.Copy], m.restorable = &directory{id: fmt.Sprint("copy-", len(m.copies)+1), halfMade: true}, nil
		m.copies = append(m.copies, m.beside[t.Copy])
	}
	w.after(taskLimit+5*time.Minute, func() { // a full disk can delay the decision
		if m.blocksPod(t) {
			w.violate("INV-47", "task %+v is never abandoned", t.Task)
		}
	})
	duration := w.between(0, 5*time.Second)
	if m.faults.slow && t.movesData() {
		duration = w.between(0, taskLimit-time.Minute)
	}
	m.step(t, duration, func() {
		result := m.apply(t.Task)
		w.logf("task %+v has the effect %+v", t.Task, result)
		if m.faults.afterEffect != nil {
			m.faults.afterEffect(t.Kind)
		}
		m.step(t, w.between(0, time.Second), func() { m.finish(t, result) })
	})
}

// step calls next after a delay, unless the task is interrupted, is cancelled, fails or hangs. A check cannot hang, because the claim
// store limits its wait for the file system.
func (m *claimModel) step(t *claimTask, delay time.Duration, next func()) {
	m.w.after(delay/2, m.maybeInterrupt)
	m.w.after(delay, func() {
		if !m.runs(t) {
			return
		}
		switch hangs := m.w.chance(m.faults.failureRate); {
		case hangs && t.Kind != claims.Check:
			m.w.logf("task %+v hangs", t.Task)
			m.leaveToUser(t.Copy)
			m.obstruct()
			if t.Kind == claims.Restore {
				m.restoreHungAt = m.w.now
			}
		case m.w.chance(m.faults.failureRate):
			m.finish(t, claims.Result{Failure: "I/O error", MayBeRestored: m.dir.id == t.Dirs.Copy})
		default:
			next()
		}
	})
}

func (m *claimModel) leaveToUser(name string) {
	if copied := m.beside[name]; copied != nil {
		copied.isLeftToUser = true
	}
}

func (m *claimModel) finish(t *claimTask, result claims.Result) {
	m.w.logf("task %+v returns %+v", t.Task, result)
	m.tasks = slices.DeleteFunc(m.tasks, func(other *claimTask) bool { return other == t })
	if t.Kind == claims.Copy {
		m.finishCopy(m.beside[t.Copy], result)
	} else if result.Failure != "" {
		m.leaveToUser(t.Copy)
		m.allowNoRestore()
	}
	t.agent.handle(controller.ClaimTaskDone{Task: t.Task, Result: result})
}

// finishCopy records whether the result of a copy lets the release start. A release is refused only once. It returns if the good
// revision fails too.
func (m *claimModel) finishCopy(copied *directory, result claims.Result) {
	isRestorable, wasRefused := m.nextCopyIsRestorable(), m.lackedRoomAt > m.releasedAt
	if result.LacksRoom {
		m.lackedRoomAt = m.w.now
	}
	switch {
	case result.LacksRoom && isRestorable && !wasRefused: // the release must not start
	case result.Failure != "":
		m.recordTry(false)
		m.allowNoRestore()
	default:
		m.recordTry(true)
		copied.madeAt, copied.wasRestorable = m.w.now, isRestorable
		if isRestorable {
			m.restorable = copied
		}
	}
}

func (m *claimModel) apply(t claims.Task) (result claims.Result) {
	switch t.Kind {
	case claims.Check:
		result.IsEmpty = len(m.dir.writes) == 0
	case claims.Copy:
		result = m.copy(t)
	case claims.Restore:
		result = m.restore(t)
	case claims.RemoveCopy:
		m.checkRemoval(t.Copy)
		m.checkOneCopyStays(t.Copy)
		delete(m.beside, t.Copy)
	}
	return result
}

func (m *claimModel) copy(t claims.Task) claims.Result {
	if m.w.disk.full {
		m.allowNoRestore() // the agent cannot record a refusal
	}
	erasesSpare := m.room == roomOfSpare && m.beside[t.Spare] != nil
	if m.w.disk.full || (m.room != ampleRoom && !erasesSpare) {
		return claims.Result{Failure: noRoomText, LacksRoom: true}
	}
	if erasesSpare {
		m.eraseSpare(t.Spare)
		m.room = ampleRoom
	}
	copied := m.beside[t.Copy]
	copied.writes, copied.halfMade = slices.Clone(m.dir.writes), false
	return claims.Result{Path: t.Copy, Dirs: claims.Dirs{Claim: m.dir.id, Copy: copied.id}, ErasedSpare: erasesSpare}
}

// eraseSpare erases a copy whose room is needed.
func (m *claimModel) eraseSpare(name string) {
	m.w.logf("%s is erased for its room", name)
	m.checkRemoval(name)
	m.checkSpare(name)
	delete(m.beside, name)
}

// eraseUnderPressure erases a copy that the agent has offered to the evictor.
func (m *claimModel) eraseUnderPressure(name string) {
	m.w.logf("%s is erased under disk pressure", name)
	m.checkErasable(name)
	m.beside[name].erasedUnderPressure = true
	delete(m.beside, name)
}

// checkErasable checks that disk pressure erases neither displaced data nor a copy that a task or a rollback still needs.
func (m *claimModel) checkErasable(name string) {
	copied := m.beside[name]
	isInUse := slices.ContainsFunc(m.tasks, func(t *claimTask) bool { return m.runs(t) && t.movesData() && t.Copy == name })
	wasHealthy := func(x *write) bool {
		return x.byApplication() && m.w.now >= x.c.healthyAt && (x.c.alive || x.c.run.exitedAt >= x.c.healthyAt)
	}
	isRestorable := copied == m.restorable && !slices.ContainsFunc(m.writtenSince(copied), wasHealthy)
	if copied.displaced || isInUse || isRestorable {
		m.w.violate("INV-47", "%s is erased under disk pressure with displaced=%t, inUse=%t and restorable=%t",
			name, copied.displaced, isInUse, isRestorable)
	}
}

func (m *claimModel) restore(t claims.Task) claims.Result {
	copied, result := m.beside[t.Copy], claims.Result{Path: claims.DisplacedBy(t.Copy)}
	if m.dir.id == t.Dirs.Copy {
		return result
	}
	if copied == nil {
		if slices.ContainsFunc(m.copies, func(dir *directory) bool { return dir.id == t.Dirs.Copy && dir.erasedUnderPressure }) {
			m.w.violate("INV-47", "%s is restored after disk pressure has erased it", t.Copy)
		}
		return claims.Result{Failure: "the copy is missing"}
	}
	m.checkRestore(t.Copy)
	if t.Dirs != (claims.Dirs{Claim: m.dir.id, Copy: copied.id}) {
		m.w.violate("INV-47", "a restore names %+v, but the directories are %s and %s", t.Dirs, m.dir, copied)
	}
	if m.dir.lastTry.image == m.delivered.image {
		m.restoredAt = m.w.now
	}
	m.dir.displaced, copied.wasRestored, copied.awaitsStart = true, true, true
	m.dir, m.beside[result.Path], m.restorable = copied, m.dir, nil
	m.earlierWrites = min(m.earlierWrites, len(m.dir.writes))
	delete(m.beside, t.Copy)
	return result
}
