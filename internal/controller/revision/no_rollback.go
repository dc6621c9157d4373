package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/repair"
)

// noRollbackReason is why the pods keep a release that has failed. The values are stored.
type noRollbackReason string

const (
	rollbackAllowed noRollbackReason = ""
	// isFirstInstall means that no pod has ever been available, so that there is no good revision.
	isFirstInstall noRollbackReason = "FirstInstall"
	// userForbids means that the annotation on-failure is Hold.
	userForbids noRollbackReason = "OnFailure"
	// goodWithdrawn means that the user has stopped all pods during a trial, and may have converted the data by hand.
	goodWithdrawn noRollbackReason = "Withdrawn"
	// onlySurgePod means that only the surge pod has the release, and has never been available with it. The regular pods still run
	// the good revision, so there is nothing to roll back.
	onlySurgePod noRollbackReason = "Surge"
	// dataMigrated means that the release may have migrated data, which the good revision may be unable to read; see data_check.go.
	dataMigrated noRollbackReason = "Data"
	// underRepair means that the release begins or ends a repair. A rollback would start the server on half-repaired data, or would
	// return to a container that only waits.
	underRepair noRollbackReason = "Repair"
)

// concernsData reports whether the reason is the state of the pod's data.
func (r noRollbackReason) concernsData() bool { return r == dataMigrated || r == underRepair }

// findNoRollbackReason returns why the pods must keep the release if it fails now, or rollbackAllowed. The first reason that
// applies is returned.
func (j *judge) findNoRollbackReason() noRollbackReason {
	onTrial := j.pods(j.isOnTrial)
	switch {
	case len(j.Good) == 0:
		return isFirstInstall
	// A failed hot upgrade has gone back inside its pod already, so no reason against a rollback applies.
	case len(j.pods(j.hasReturned)) > 0:
		return rollbackAllowed
	case j.in.OnFailure == apps.OnFailureHold && len(onTrial) > 0:
		return userForbids
	case j.goodIsWithdrawn(j.in.OnFailure) && len(onTrial) > 0:
		return goodWithdrawn
	case j.reachedOnlySurgePod(onTrial):
		return onlySurgePod
	case j.keepsRepair():
		return underRepair
	case len(j.heldByMigration()) > 0:
		return dataMigrated
	}
	return rollbackAllowed
}

// reachedOnlySurgePod reports whether the reason onlySurgePod applies. The reason also stays while the surge pod is being replaced,
// and so no pod is on trial. It does not arise after a rollback.
func (j *judge) reachedOnlySurgePod(onTrial []*Pod) bool {
	if j.Release.WasAvailable || j.StartsFromGood() || slices.ContainsFunc(onTrial, func(p *Pod) bool { return !p.Surge }) {
		return false
	}
	return len(onTrial) > 0 || j.NoRollbackReason == onlySurgePod
}

// keepsRepair reports whether the reason underRepair applies.
func (j *judge) keepsRepair() bool {
	failedAsRepair := j.Failure != nil && j.Failure.IsRepair
	return j.protectsData() && (failedAsRepair || j.findRepair().Exists())
}

// findRepair returns the repair that the release begins or ends.
func (j *judge) findRepair() repair.Repair {
	good := j.LastGood().Template
	if j.in.RepairSince == nil || good == "" || good == j.Desired.Template {
		return repair.Repair{}
	}
	return j.in.RepairSince(good)
}

// protectsData reports whether a possible migration or repair prevents a rollback. It does unless on-failure is Rollback.
func (j *judge) protectsData() bool { return j.in.OnFailure != apps.OnFailureRollback }

// heldByMigration returns the pods that a possible migration keeps from going back. There are none if their data goes back too.
func (j *judge) heldByMigration() []string {
	if !j.protectsData() || j.Copy.MayBeRestored() {
		return nil
	}
	return j.LastGood().MigratedIn
}

// canMigrate reports whether a pod has a container with a changed image and a writable volume, and on-failure is not Rollback.
func (j *judge) canMigrate(p *Pod) bool {
	return j.protectsData() && slices.ContainsFunc(p.withChangedImage(new(j.LastGood())), func(c Container) bool { return c.HasData })
}

func (p *Pod) hasData() bool {
	return slices.ContainsFunc(p.allContainers(), func(c Container) bool { return c.HasData })
}
