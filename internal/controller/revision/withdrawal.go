package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// This file has the rules for a version that the user has withdrawn. The user may have converted or repaired the data by hand, which no
// check sees, so neither a retry nor a rollback may bring the version back.

// trackWithdrawal recognizes the two ways to withdraw a version: stopping all pods during a trial withdraws the good revision, and
// setting on-failure to Rollback withdraws a failed release that the pods had to keep.
func (j *judge) trackWithdrawal() {
	allStopped := len(j.in.Pods) > 0 && !slices.ContainsFunc(j.in.Pods, func(p Pod) bool { return !p.StoppedByUser })
	if allStopped && (j.State == Trial || j.State == Retry) {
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
