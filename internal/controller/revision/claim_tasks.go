package revision

import (
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
)

// This file turns the stages of claim_copy.go into tasks, and records their results.

// ClaimTask returns the task of a history whose copy is busy.
func (h *History) ClaimTask(namespace string) claims.Task {
	if h.Copy.Stage == Restoring {
		task := h.Copy.task(claims.Restore, namespace)
		task.Dirs = h.Copy.Dirs
		return task
	}
	task := h.Copy.task(claims.Copy, namespace)
	if spare, found := h.SpareCopy(); found {
		task.Spare = spare.Name
	}
	return task
}

func (c copyRef) task(kind claims.TaskKind, namespace string) claims.Task {
	return claims.Task{Kind: kind, Claim: types.NamespacedName{Namespace: namespace, Name: c.Claim}, Copy: c.Name}
}

// FinishTask returns the history after one of its tasks has ended.
func (h *History) FinishTask(task claims.Task, result claims.Result) History {
	out := h.clone()
	c, failed := &out.Copy, result.Failure != ""
	if result.ErasedSpare {
		out.forgetKept(task.Spare)
	}
	switch {
	case task.Kind == claims.RemoveCopy:
	case task.Kind == claims.Copy && failed:
		out.afterFailedCopy(result)
	case task.Kind == claims.Copy:
		out.afterCopy(result)
		return out
	case failed: // the directories may be exchanged although the task has failed, so the copy is left to the user
		c.Stage, c.Why, c.Detail = RestoreFailed, result.Failure, result.Detail
		out.Release.MissedRestore = out.StartsFromGood()
		if result.MayBeRestored { // or the release would migrate the only directory that has the earlier data
			out.CopiedFor = ClaimWriters{}
		}
	default:
		c.Stage, c.Path = DataRestored, result.Path
		out.afterRestore()
	}
	out.forgetKept(task.Copy)
	return out
}

// afterCopy records a complete copy.
func (h *History) afterCopy(result claims.Result) {
	c := &h.Copy
	c.Stage, c.Path, c.Dirs = Restorable, result.Path, result.Dirs
	if c.Why = h.whyCopyIsNotRestorable(); c.Why != "" {
		c.Stage = Abandoned
	}
	if i := h.findKept(c.Name); i >= 0 {
		h.KeptCopies[i].Unfinished = false
	}
	h.allowStart()
}

// afterFailedCopy lets the pod start without a copy, unless the release is refused.
func (h *History) afterFailedCopy(result claims.Result) {
	c := &h.Copy
	c.RefusesRelease = result.LacksRoom && h.whyCopyIsNotRestorable() == "" && h.mayRefuseRelease()
	c.Stage, c.Why, c.Detail = CopyFailed, result.Failure, result.Detail
	if !c.RefusesRelease {
		h.allowStart()
	}
}

// mayRefuseRelease reports whether the good revision is a way out. It is not if it has failed since an earlier refusal, or if the user
// has withdrawn it.
func (h *History) mayRefuseRelease() bool {
	isOnTrial := h.State == Trial || h.State == Retry
	return isOnTrial && !h.Release.WasRefused && !h.Release.GoodIsWithdrawn
}

// allowStart records that the images of the latest copy need no further copy.
func (h *History) allowStart() {
	h.Release.HadCopy, h.CopiedFor = true, ClaimWriters{}
	if len(h.Copy.Writers) > 0 { // nodelet 0.4.0 may have begun the copy
		h.CopiedFor = ClaimWriters{Claim: h.Copy.Claim, Images: h.Copy.Writers}
	}
}

// failureForLackOfRoom describes a refused release. Its pod has no containers from which recordFailure could derive the changes.
func (j *judge) failureForLackOfRoom() *Failure {
	failure := NewFailure("", Container{}, "was not started: "+j.Copy.Describe())
	failure.LacksRoom = true
	if len(j.in.Pods) > 0 {
		failure.Pod = j.in.Pods[0].name()
	}
	for _, image := range without(j.Copy.Writers, j.Copy.Images) {
		failure.Changed = append(failure.Changed, apps.Change{What: apps.ChangedImage, Name: image})
	}
	return failure
}

// afterRestore records that the claim has the good revision's data again.
func (h *History) afterRestore() {
	good := &h.Good[len(h.Good)-1]
	good.MigratedIn, good.LaterImageRan = nil, false
	h.CopiedFor = ClaimWriters{}
	h.Release.HadCopy, h.Release.HadRestore = false, h.StartsFromGood()
	if h.State == Restored {
		h.Release.Retries = maxRetries
	}
}
