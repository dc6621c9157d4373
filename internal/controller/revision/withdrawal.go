package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// This file has the rules for a version that the user has withdrawn. The user may have repaired the data that this version had
// damaged, so neither a retry nor a rollback may bring the version back.

// trackRevert records whether the release that has just begun undoes the release before it. before is the release state before the edit.
func (j *judge) trackRevert(before *ReleaseState) {
	j.Release.IsRevert = j.Desired.ID() == before.Replaced
	if before.Failure == nil && before.IsProven(before.Desired.Template) {
		j.Replaced = before.Desired.ID()
	}
}

// trackWithdrawal recognizes the two ways to withdraw a version: a revert while all pods are stopped withdraws the good revision, and
// setting on-failure to Rollback withdraws a failed release that the pods had to keep.
func (j *judge) trackWithdrawal() {
	allStopped := len(j.in.Pods) > 0 && !slices.ContainsFunc(j.in.Pods, func(p Pod) bool { return !p.StoppedByUser })
	if j.Release.IsRevert && j.State == Trial && allStopped {
		j.Release.GoodIsWithdrawn = true
	}
	if j.Release.KeptAfterFailure && j.in.OnFailure == apps.OnFailureRollback {
		j.Release.Retries = maxRetries
	}
}

// goodIsWithdrawn reports whether a withdrawal of the good revision prevents a rollback.
func (rs *ReleaseState) goodIsWithdrawn(onFailure string) bool {
	return rs.Release.GoodIsWithdrawn && onFailure != apps.OnFailureRollback
}
