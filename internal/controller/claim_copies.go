package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file runs the copies and restores of claims that the workloads decide on (revision/claim_copy.go), and claim_guards.go keeps
// the pods from making a restore unsafe. Both work from the stored states and not from the plans, because a restarted agent runs pods
// before it has read their manifests.

// RunClaimTasks lists the tasks that should run now. A running task that it omits is cancelled. Each task that is not cancelled
// ends with the event ClaimTaskDone.
type RunClaimTasks struct {
	podmanager.ControllerEffect
	Tasks []claims.Task
}

// ClaimTaskDone is the result of a task of RunClaimTasks.
type ClaimTaskDone struct {
	podmanager.ControllerEvent
	Task   claims.Task
	Result claims.Result
}

// ClaimDeleted reports that a command or disk pressure has erased a claim, which may be a copy or displaced data.
type ClaimDeleted struct {
	podmanager.ControllerEvent
	Key types.NamespacedName
}

// copyWatch exists for a workload while a task is due, while its copy is active in memory or in the state file, or while copies are
// being removed.
type copyWatch struct {
	// saved is the copy as a restarted agent would find it. saving is the copy in the save that is in progress.
	saved, saving revision.ClaimCopy
	// deadline is when the current copy or restore fails. It is not stored, because a restarted agent begins the task again.
	deadline pod.Timestamp
	// content is the answer of a check, until the workload's next decision.
	content revision.ClaimContent
}

func sameStage(a, b *revision.ClaimCopy) bool { return a.Stage == b.Stage && a.Name == b.Name }

func (w *workloads) copyOf(key apps.Key) *revision.ClaimCopy {
	return new(w.states[key].Rollout.ReleaseState.Copy)
}

// watchedKeys returns the workloads that have a copyWatch, in a fixed order. On most nodes there are none.
func (w *workloads) watchedKeys() []apps.Key {
	return slices.SortedFunc(maps.Keys(w.copies), func(a, b apps.Key) int { return cmp.Compare(a.String(), b.String()) })
}

// watchCopy starts to watch a workload if it needs that. saved is the copy in the state file.
func (w *workloads) watchCopy(key apps.Key, saved revision.ClaimCopy) {
	if w.copies[key] == nil && w.needsWatch(key) {
		w.copies[key] = &copyWatch{saved: saved, saving: saved}
	}
}

func (w *workloads) needsWatch(key apps.Key) bool {
	h := w.releaseState(key)
	return w.dueTask(key).Kind != "" || h.Copy.IsActive() || len(h.Removals("")) > 0
}

// takeClaimContent returns the answer of a workload's check only once, because the answer is soon outdated.
func (w *workloads) takeClaimContent(key apps.Key) (content revision.ClaimContent) {
	if watch := w.copies[key]; watch != nil {
		content, watch.content = watch.content, revision.ContentUnknown
	}
	return content
}

// copyChanged reports a new stage of a workload's copy, and makes the workload decide again.
func (w *workloads) copyChanged(key apps.Key, before revision.CopyStage) {
	w.editedStates.Insert(key)
	w.changes.schedule(stepPlan)
	if watch := w.copies[key]; watch != nil {
		watch.deadline = pod.Timestamp{}
	}
	switch c := w.copyOf(key); c.Stage {
	case revision.Restorable:
		w.recordEvent(key, corev1.EventTypeNormal, "ClaimCopied", c.Describe())
	case revision.DataRestored:
		w.recordEvent(key, corev1.EventTypeWarning, "ClaimRestored", c.Describe())
	case revision.Abandoned:
		reason := "ClaimCopyAbandoned"
		if before == revision.Copying { // the copy has never been restorable
			reason = "ClaimCopied"
		}
		w.recordEvent(key, corev1.EventTypeNormal, reason, c.Describe())
	case revision.CopyFailed:
		w.recordEvent(key, corev1.EventTypeWarning, "ClaimCopyFailed", withDetail(c.Describe(), c.Detail))
	case revision.RestoreFailed:
		w.recordEvent(key, corev1.EventTypeWarning, "ClaimRestoreFailed", withDetail(c.Describe(), c.Detail))
	case revision.Copying, revision.Restoring: // the waiting pod has an event
	}
}

func withDetail(message, detail string) string {
	if detail == "" {
		return message
	}
	return message + " (" + detail + ")"
}

// recordEvent records an event of a Deployment or a StatefulSet, whose manifest may be gone.
func (w *workloads) recordEvent(key apps.Key, kind, reason, message string) {
	object := corev1.ObjectReference{APIVersion: "apps/v1", Kind: key.Kind, Namespace: key.Namespace, Name: key.Name}
	w.manager.Emit(podmanager.RecordEvent{Object: object, Type: kind, Reason: reason, Message: message})
}

func (w *workloads) setReleaseState(key apps.Key, h revision.ReleaseState) {
	w.editState(key, func(state *workload.State) { state.Rollout.ReleaseState = h })
	w.changes.schedule(stepPlan)
}

// checkCopies ends each copy that the pods, the user or the time have made unusable. It runs for every event, before the plan.
func (w *workloads) checkCopies(now pod.Timestamp) {
	for _, key := range w.watchedKeys() {
		h, watch := w.releaseState(key), w.copies[key]
		if !w.needsWatch(key) && sameStage(&watch.saved, &h.Copy) {
			delete(w.copies, key)
			continue
		}
		if why := w.whyCopyIsAbandoned(key); why != "" {
			w.setReleaseState(key, h.AbandonCopy(why))
		} else if why := w.whyTaskFails(key, now); why != "" {
			task := h.ClaimTask(key.Namespace)
			cancelsRestore := task.Kind == claims.Restore && slices.Contains(w.claimTasks, task)
			w.setReleaseState(key, h.FinishTask(task, claims.Result{Failure: why, MayBeRestored: cancelsRestore}))
		}
	}
}

// whyTaskFails returns why the copy or the restore of a workload's claim cannot go on, or "".
func (w *workloads) whyTaskFails(key apps.Key, now pod.Timestamp) string {
	c, watch := w.copyOf(key), w.copies[key]
	if !c.IsBusy() || !w.pods.RuntimeListed {
		return ""
	}
	if watch.deadline.IsZero() {
		watch.deadline = now.Add(revision.MaxClaimTaskTime)
	}
	// A restore waits for a Job, such as a backup, because the application is down anyway. A copy would prolong the downtime of a
	// release that is probably correct, so it waits for a Job only while the old pod serves; see WaitBeforeCopy.
	mayWait := c.Stage == revision.Restoring && !watch.deadline.Reached(now)
	users := w.claimUsers(key, c.Claim)
	prevents := func(i *podmanager.Instance) bool {
		// A restarted agent runs the old pod again if its deletion was not stored. The next plan replaces that pod.
		isOldPod := c.Stage == revision.Copying && objects.OwnerOf(i.Desired) == key
		return mayRun(i) && !isOldPod && (!mayWait || !pod.RunsToCompletion(&i.Pod.Spec))
	}
	switch i := slices.IndexFunc(users, prevents); {
	case i >= 0:
		return "pod " + users[i].Key.Name + " mounts the claim"
	case c.Stage == revision.Copying && w.stored.failed && !sameStage(c, &watch.saved):
		return "the state file cannot be written"
	case watch.deadline.Reached(now):
		return fmt.Sprintf("that took more than %.0f minutes", revision.MaxClaimTaskTime.Minutes())
	}
	return ""
}

// copiesWakeAt returns the earliest deadline of a task.
func (w *workloads) copiesWakeAt() (at pod.Timestamp) {
	for key, watch := range w.copies {
		if w.copyOf(key).IsBusy() {
			at = pod.Earliest(at, watch.deadline)
		}
	}
	return at
}

// tasksOf returns the tasks of a workload that can run now. A copy or a restore waits until the state file says that it has begun,
// and until the earlier pods are cleaned up, because their subPath mounts refer to the claim's directory.
func (w *workloads) tasksOf(key apps.Key) []claims.Task {
	h := w.releaseState(key)
	tasks := h.Removals(key.Namespace)
	if due := w.dueTask(key); due.Kind == claims.Check && due.CanBegin {
		tasks = append(tasks, claims.Task{Kind: claims.Check, Claim: types.NamespacedName{Namespace: key.Namespace, Name: due.Claim}})
	}
	hasBegun := h.Copy.IsBusy() && sameStage(&h.Copy, &w.copies[key].saved)
	// The deletion of a pod that has terminated earlier, such as the pod of an old Job, does not interrupt a running task.
	isRunning := hasBegun && slices.Contains(w.claimTasks, h.ClaimTask(key.Namespace))
	isInTheWay := func(i *podmanager.Instance) bool { return !i.Terminated() || (i.Deleting && !isRunning) }
	if hasBegun && w.pods.RuntimeListed && !slices.ContainsFunc(w.claimUsers(key, h.Copy.Claim), isInTheWay) {
		tasks = append(tasks, h.ClaimTask(key.Namespace))
	}
	return tasks
}

// requestClaimTasks emits the tasks of all workloads, if they have changed.
func (w *workloads) requestClaimTasks() {
	var tasks []claims.Task
	for _, key := range w.watchedKeys() {
		tasks = append(tasks, w.tasksOf(key)...)
	}
	if !slices.Equal(tasks, w.claimTasks) {
		w.claimTasks = tasks
		w.manager.Emit(RunClaimTasks{Tasks: tasks})
	}
}

func (e ClaimTaskDone) handle(m *Manager) {
	w := m.workloads
	for _, key := range w.watchedKeys() {
		if !slices.Contains(w.tasksOf(key), e.Task) {
			continue // the task belongs to another workload, or has just been cancelled
		}
		if e.Task.Kind == claims.Check {
			w.finishCheck(key, e.Result)
		} else {
			w.finishTask(key, e.Task, e.Result)
		}
	}
}

func (w *workloads) finishCheck(key apps.Key, result claims.Result) {
	w.copies[key].content = revision.ClaimHasData
	if result.IsEmpty {
		w.copies[key].content = revision.ClaimIsEmpty
	}
	w.editedStates.Insert(key)
	w.changes.schedule(stepPlan)
}

func (w *workloads) finishTask(key apps.Key, task claims.Task, result claims.Result) {
	if result.ErasedSpare {
		w.recordEvent(key, corev1.EventTypeNormal, "ClaimCopyRemoved", "The copy "+task.Spare+" was removed to make room for the next copy")
	}
	w.setReleaseState(key, w.releaseState(key).FinishTask(task, result))
	if task.Kind == claims.RemoveCopy && result.Failure != "" {
		message := "The copy " + task.Copy + " stays until nodelet claims delete, because " + result.Failure
		w.recordEvent(key, corev1.EventTypeWarning, "ClaimCopyKept", withDetail(message, result.Detail))
	}
}

// OwnerOfActiveCopy returns the workload whose rollback may restore the given claim, which is then a copy.
func (m *Manager) OwnerOfActiveCopy(claim types.NamespacedName) (owner apps.Key, found bool) {
	for _, key := range m.workloads.watchedKeys() {
		if c := m.workloads.copyOf(key); key.Namespace == claim.Namespace && c.IsActive() && c.Name == claim.Name {
			return key, true
		}
	}
	return apps.Key{}, false
}

// ErasableCopies returns the copies that disk pressure may erase, the least valuable first, and among equals the oldest first.
func (m *Manager) ErasableCopies() []types.NamespacedName {
	values := map[types.NamespacedName]revision.CopyValue{}
	for key := range m.workloads.states {
		for _, c := range m.workloads.releaseState(key).ErasableCopies() {
			if !m.workloads.copies[key].isActiveAfterCrash(c.Name) {
				values[types.NamespacedName{Namespace: key.Namespace, Name: c.Name}] = c.Value
			}
		}
	}
	return slices.SortedFunc(maps.Keys(values), func(a, b types.NamespacedName) int {
		return cmp.Or(cmp.Compare(values[a], values[b]), claims.CompareAge(a.Name, b.Name), pod.CompareKeys(a, b))
	})
}

// isActiveAfterCrash reports whether a restarted agent could still restore the named copy, as when a full disk keeps the end of that
// copy out of the state file. watch may be nil.
func (watch *copyWatch) isActiveAfterCrash(name string) bool {
	isActive := func(c *revision.ClaimCopy) bool { return c.IsActive() && c.Name == name }
	return watch != nil && (isActive(&watch.saved) || isActive(&watch.saving))
}

// handle keeps the workloads from naming a directory that is gone, and from erasing another copy in its favour.
func (e ClaimDeleted) handle(m *Manager) {
	w := m.workloads
	w.setRestored(e.Key, false)
	m.changes.schedule(stepPlan)
	for key := range w.states {
		if h, changed := w.releaseState(key).ForgetDirectory(e.Key.Name); changed && key.Namespace == e.Key.Namespace {
			w.setReleaseState(key, h)
		}
	}
}

// beginSavingCopies and finishSavingCopies keep [copyWatch.saved] up to date.
func (w *workloads) beginSavingCopies() {
	for key, watch := range w.copies {
		watch.saving = *w.copyOf(key)
	}
}

func (w *workloads) finishSavingCopies(succeeded bool) {
	for key, watch := range w.copies {
		if succeeded {
			watch.saved = watch.saving
		}
		if succeeded && !sameStage(&watch.saved, w.copyOf(key)) {
			w.changes.schedule(stepPlan) // which saves again
		}
		maps.Copy(w.changes.toDirect, w.pods.ByOwner[key])
		w.manager.RequestAdmission()
	}
}
