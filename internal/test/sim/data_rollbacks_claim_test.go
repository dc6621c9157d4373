package sim

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/podsync"
)

// taskLimit is how long a copy or a restore may take.
const taskLimit = 10 * time.Minute

// claimModel models the directories of one claim and the tasks that change them, and checks INV-47. It never reads the agent's history.
type claimModel struct {
	w      *simulation
	dir    *directory            // at the claim's path
	beside map[string]*directory // copies and displaced data, by name
	copies int                   // begun so far
	tasks  []*claimTask
	faults taskFaults
	// reportedReady is when a pod status first had a container as ready, by the ID in that status.
	reportedReady map[string]simTime
	// restorable is the copy that the agent must restore before it starts the good image, or nil.
	restorable *directory
	// inDoubt means that an event of this round allows the agent to restore nothing.
	inDoubt bool
}

type directory struct {
	id     string
	writes []*write
	// halfMade marks an unfinished copy, and displaced marks the data that a restore has moved aside.
	halfMade, displaced bool
}

// write is all that a container has written, or an edit by hand if the container is nil.
type write struct {
	c *container
	// unrecordedBy is the agent that has started the container while the disk was full, or nil.
	unrecordedBy *agent
}

func (x *write) byApplication() bool { return x.c != nil && x.c.key.Name == dataPod }

// build returns the application's build that has written, or "".
func (x *write) build() string {
	if !x.byApplication() {
		return ""
	}
	return x.c.build()
}

func (x *write) String() string {
	if x.c == nil {
		return "the user"
	}
	return fmt.Sprintf("%s of %s with build %s", x.c.ID, x.c.key.Name, x.c.build())
}

// claimTask is a task that an agent process runs.
type claimTask struct {
	claims.Task
	agent *agent
}

type taskFaults struct {
	slow        bool    // a task takes up to nine minutes
	failureRate float64 // the chance that a step of a task hangs, and also that it fails
	// remaining limits the interruptions. Each step of a task may get any of those listed, and each save a crash or a full disk.
	interruptions []func()
	remaining     int
}

func newClaimModel(w *simulation) *claimModel {
	return &claimModel{w: w, dir: &directory{id: "original"}, beside: map[string]*directory{}, reportedReady: map[string]simTime{}}
}

func (m *claimModel) doubt() { m.inDoubt, m.restorable = true, nil }

// fillDisk can prevent a copy or its record. Once the release has started, a full disk only delays the restore.
func (m *claimModel) fillDisk() {
	if m.restorable == nil || len(m.writtenSince(m.restorable)) == 0 {
		m.doubt()
	}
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
	x := &write{c: c}
	if m.w.disk.full {
		x.unrecordedBy = m.w.agent
	}
	m.w.logf("  %s writes to %s", x, m.dir.id)
	m.dir.writes = append(m.dir.writes, x)
}

// writtenSince returns the claim's writes that a copy lacks.
func (m *claimModel) writtenSince(copied *directory) []*write {
	return slices.DeleteFunc(slices.Clone(m.dir.writes), func(x *write) bool { return slices.Contains(copied.writes, x) })
}

func (m *claimModel) wasReady(x *write) bool {
	return x.byApplication() && m.reportedReady[x.c.statusID()] > 0
}

// lastServed returns the build that was last ready on a directory's data.
func (m *claimModel) lastServed(dir *directory) string {
	for _, x := range slices.Backward(dir.writes) {
		if m.wasReady(x) {
			return x.build()
		}
	}
	return ""
}

// startedOnDataWithout reports whether a container has started on the claim's data before the given build has written to that data.
// Writes that a restore has displaced are no longer part of the data.
func (m *claimModel) startedOnDataWithout(c *container, build string) bool {
	if m == nil {
		return false
	}
	start := slices.IndexFunc(m.dir.writes, func(x *write) bool { return x.c == c })
	return start >= 0 && !slices.ContainsFunc(m.dir.writes[:start], func(x *write) bool { return x.build() == build })
}

func (m *claimModel) onStart(c *container) {
	if m == nil || !mountsClaim(c) {
		return
	}
	m.checkUnmounted()
	if c.key.Name == dataPod {
		m.checkNotMigrated(c)
	} else {
		m.w.exitAfter(c, m.w.between(time.Second, time.Minute)) // a Job
	}
	m.write(c)
}

func (m *claimModel) onReport(r podsync.Report) {
	if m == nil || isReconstructedOrphan(r) {
		return
	}
	for _, s := range r.Status.ContainerStatuses {
		if s.Ready && m.reportedReady[s.ContainerID] == 0 {
			m.reportedReady[s.ContainerID] = m.w.now
		}
	}
}

// isReconstructedOrphan is the limit "ready orphan" in INVARIANTS.md. Every other pod of the application has labels.
func isReconstructedOrphan(r podsync.Report) bool { return r.Deletion != nil && len(r.Pod.Labels) == 0 }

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
		m.copies++
		m.beside[t.Copy], m.restorable = &directory{id: fmt.Sprint("copy-", m.copies), halfMade: true}, nil
	}
	w.after(taskLimit+5*time.Minute, func() { // a full disk can delay the decision
		if m.blocksPod(t) {
			w.violate("INV-47", "task %+v is never abandoned", t.Task)
		}
	})
	duration := w.between(0, 5*time.Second)
	if m.faults.slow && t.Kind != claims.RemoveCopy {
		duration = w.between(0, taskLimit-time.Minute)
	}
	m.step(t, duration, func() {
		result := m.apply(t.Task)
		w.logf("task %+v has the effect %+v", t.Task, result)
		m.step(t, w.between(0, time.Second), func() { m.finish(t, result) })
	})
}

// step calls next after a delay, unless the task is interrupted, is cancelled, fails or hangs.
func (m *claimModel) step(t *claimTask, delay time.Duration, next func()) {
	m.w.after(delay/2, m.maybeInterrupt)
	m.w.after(delay, func() {
		if !m.runs(t) {
			return
		}
		switch hangs := m.w.chance(m.faults.failureRate); {
		case hangs:
			m.w.logf("task %+v hangs", t.Task)
			m.doubt()
		case m.w.chance(m.faults.failureRate):
			m.finish(t, claims.Result{Failure: "I/O error"})
		default:
			next()
		}
	})
}

func (m *claimModel) finish(t *claimTask, result claims.Result) {
	m.w.logf("task %+v returns %+v", t.Task, result)
	m.tasks = slices.DeleteFunc(m.tasks, func(other *claimTask) bool { return other == t })
	if result.Failure != "" {
		m.doubt()
	} else if t.Kind == claims.Copy && !m.inDoubt {
		m.restorable = m.beside[t.Copy]
	}
	t.agent.handle(controller.ClaimTaskDone{Task: t.Task, Result: result})
}

func (m *claimModel) apply(t claims.Task) claims.Result {
	other, result := m.beside[t.Copy], claims.Result{Path: t.Copy}
	switch t.Kind {
	case claims.Copy:
		if m.w.disk.full {
			return claims.Result{Failure: "the disk is full"}
		}
		other.writes, other.halfMade = slices.Clone(m.dir.writes), false
		result.Dirs = claims.Dirs{Claim: m.dir.id, Copy: other.id}
	case claims.Restore:
		if result.Path = claims.DisplacedBy(t.Copy); m.dir.id == t.Dirs.Copy {
			return result
		}
		if other == nil {
			return claims.Result{Failure: "the copy is missing"}
		}
		m.checkRestore(t.Copy)
		if t.Dirs != (claims.Dirs{Claim: m.dir.id, Copy: other.id}) {
			m.w.violate("INV-47", "a restore names %+v, but the directories are %s and %s", t.Dirs, m.dir.id, other.id)
		}
		m.dir.displaced = true
		m.dir, m.beside[result.Path], m.restorable = other, m.dir, nil
		delete(m.beside, t.Copy)
	case claims.RemoveCopy:
		m.checkRemoval(t.Copy)
		delete(m.beside, t.Copy)
	}
	return result
}

// checkUnmounted checks that no container mounts the claim during a copy or a restore.
func (m *claimModel) checkUnmounted() {
	for _, t := range m.tasks {
		if c := m.mountedBy(); c != nil && m.blocksPod(t) {
			m.w.violate("INV-47", "%s of %s mounts the claim during task %+v", c.ID, c.key.Name, t.Task)
		}
	}
}

// checkCopy checks that a new copy erases nothing, and that no later image has run on its data.
func (m *claimModel) checkCopy(name string) {
	if old := m.beside[name]; old != nil && !old.halfMade && slices.ContainsFunc(m.writtenSince(old), (*write).byApplication) {
		m.w.violate("INV-47", "a new copy erases %s", name)
	}
	for _, x := range slices.Backward(m.dir.writes) {
		if m.wasReady(x) {
			return
		}
		if x.byApplication() && x.build() != m.lastServed(m.dir) && !x.mayBeForgotten() {
			m.w.violate("INV-47", "a copy is made of data that %s has migrated", x)
		}
	}
}

// mayBeForgotten is the limit "unrecorded release" in INVARIANTS.md.
func (x *write) mayBeForgotten() bool { return x.unrecordedBy != nil && !x.unrecordedBy.alive() }

// checkRestore checks that a whole copy displaces only writes of the release's own containers, which were never ready.
func (m *claimModel) checkRestore(name string) {
	copied := m.beside[name]
	if copied.halfMade || copied.displaced {
		m.w.violate("INV-47", "%s is restored with halfMade=%t and displaced=%t", name, copied.halfMade, copied.displaced)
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

// checkRemoval checks that only a copy is erased, and only after a release with another image has passed its trial.
func (m *claimModel) checkRemoval(name string) {
	copied := m.beside[name]
	if copied == nil || copied.halfMade {
		return
	}
	passed := slices.ContainsFunc(m.writtenSince(copied), func(x *write) bool {
		sameImage := x.build() == m.lastServed(copied) && !slices.ContainsFunc(copied.writes, (*write).mayBeForgotten)
		if !m.wasReady(x) || sameImage {
			return false
		}
		r, since := m.w.releases, m.reportedReady[x.c.statusID()]
		endedEarly := r.trials.releasedAt > since || r.declared.build != x.build() // INV-46
		return m.w.now-since >= trialPeriod || endedEarly || m.w.clockStepped(since, m.w.now)
	})
	if copied.displaced || !passed {
		m.w.violate("INV-47", "%s is erased with displaced=%t and passed=%t", name, copied.displaced, passed)
	}
}

// checkNotMigrated checks that the good image does not start on migrated data while a copy is restorable. A container that could
// have passed its probe ends that time, even if no status has reported it.
func (m *claimModel) checkNotMigrated(c *container) {
	if m.restorable == nil || c.build() != m.lastServed(m.restorable) {
		return
	}
	later := m.writtenSince(m.restorable)
	wasHealthy := func(x *write) bool { return x.c.run.exitedAt >= x.c.healthyAt }
	i := slices.IndexFunc(later, func(x *write) bool { return x.build() != c.build() })
	if i >= 0 && !slices.ContainsFunc(later, wasHealthy) {
		m.w.violate("INV-47", "%s starts %s on the data of %s, although %s is restorable", c.ID, c.build(), later[i], m.restorable.id)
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
