package revision

import (
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// This file turns the stages of claim_copy_stages.go into tasks, and records their results.

// ClaimTask returns the task of a release state whose copy is busy.
func (rs *ReleaseState) ClaimTask(namespace string) claims.Task {
	if rs.Copy.Stage == Restoring {
		task := rs.Copy.task(claims.Restore, namespace)
		task.Dirs = rs.Copy.Dirs
		return task
	}
	task := rs.Copy.task(claims.Copy, namespace)
	if spare, found := rs.SpareCopy(); found {
		task.Spare = spare.Name
	}
	return task
}

func (c copyRef) task(kind claims.TaskKind, namespace string) claims.Task {
	return claims.Task{Kind: kind, Claim: types.NamespacedName{Namespace: namespace, Name: c.Claim}, Copy: c.Name}
}

// FinishTask returns the release state after one of its tasks has ended. A copy or a restore must be the current [ReleaseState.ClaimTask].
func (rs *ReleaseState) FinishTask(task claims.Task, result claims.Result) ReleaseState {
	out := rs.clone()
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
		c.apply(restoreTaskFailed)
		c.Why, c.Detail = result.Failure, result.Detail
		out.Release.MissedRestore = out.StartsFromGood()
		if result.MayBeRestored { // or the release would migrate the only directory that has the earlier data
			out.CopiedFor = ClaimWriters{}
		}
	default:
		c.apply(restoreSucceeded)
		c.Path = result.Path
		out.afterRestore()
	}
	out.forgetKept(task.Copy)
	return out
}

// afterCopy records a complete copy.
func (rs *ReleaseState) afterCopy(result claims.Result) {
	c := &rs.Copy
	c.Path, c.Dirs, c.Why = result.Path, result.Dirs, rs.whyCopyIsNotRestorable()
	if c.Why == "" {
		c.apply(goodDataWasCopied)
	} else {
		c.apply(otherDataWasCopied)
	}
	if i := rs.findKept(c.Name); i >= 0 {
		rs.KeptCopies[i].Unfinished = false
	}
	rs.allowStart()
}

// afterFailedCopy lets the pod start without a copy, unless the release is refused.
func (rs *ReleaseState) afterFailedCopy(result claims.Result) {
	c := &rs.Copy
	c.RefusesRelease = result.LacksRoom && rs.whyCopyIsNotRestorable() == "" && rs.mayRefuseRelease()
	c.apply(copyTaskFailed)
	c.Why, c.Detail = result.Failure, result.Detail
	if !c.RefusesRelease {
		rs.allowStart()
	}
}

// mayRefuseRelease reports whether the good revision is a way out. It is not if it has failed since an earlier refusal, or if the user
// has withdrawn it.
func (rs *ReleaseState) mayRefuseRelease() bool {
	isOnTrial := rs.State == Trial || rs.State == Retry
	return isOnTrial && !rs.Release.WasRefused && !rs.Release.GoodIsWithdrawn
}

// allowStart records that the images of the latest copy need no further copy.
func (rs *ReleaseState) allowStart() {
	rs.Release.HadCopy, rs.CopiedFor = true, ClaimWriters{}
	if len(rs.Copy.Writers) > 0 { // nodelet 0.4.0 may have begun the copy
		rs.CopiedFor = ClaimWriters{Claim: rs.Copy.Claim, Images: rs.Copy.Writers}
	}
}

// refuseRelease carries out the step refuse.
func (rs *ReleaseState) refuseRelease() {
	rs.Copy.RefusesRelease = false
	rs.Release.WasRefused, rs.Release.Retries = true, maxRetries
}

// failureForLackOfRoom describes a refused release. Its pod has no containers from which recordFailure could derive the changes.
func (j *judge) failureForLackOfRoom() *Failure {
	failure := NewFailure("", Container{}, "was not started: "+j.Copy.Describe())
	failure.LacksRoom = true
	if len(j.in.Pods) > 0 {
		failure.Pod = j.in.Pods[0].name()
	}
	for _, image := range union(pod.NewImages(j.Copy.Writers, j.Copy.Images), nil) {
		failure.Changed = append(failure.Changed, apps.Change{What: apps.ChangedImage, Name: image})
	}
	return failure
}

// afterRestore records that the claim has the good revision's data again.
func (rs *ReleaseState) afterRestore() {
	good := &rs.Good[len(rs.Good)-1]
	good.MigratedIn, good.LaterImageRan = nil, false
	rs.CopiedFor = ClaimWriters{}
	rs.Release.HadCopy, rs.Release.HadRestore = false, rs.StartsFromGood()
	if rs.State == Restored {
		rs.Release.Retries = maxRetries
	}
}
