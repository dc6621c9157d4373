package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// noRollbackReason is why the pods keep a release that has failed. The values are stored.
type noRollbackReason string

const (
	rollbackAllowed noRollbackReason = ""
	// isFirstInstall means that no pod has ever been available, so that there is no good revision.
	isFirstInstall noRollbackReason = "FirstInstall"
	// userForbids means that the annotation on-failure is Hold.
	userForbids noRollbackReason = "OnFailure"
	// goodWithdrawn means that the user has undone the good revision while the pods were stopped.
	goodWithdrawn noRollbackReason = "Withdrawn"
	// onlySurgePod means that only the surge pod has the release, and has never been available with it. The regular pods still run
	// the good revision, so there is nothing to roll back.
	onlySurgePod noRollbackReason = "Surge"
	// dataMigrated means that the release may have migrated data, which the good revision may be unable to read.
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
func (j *judge) findRepair() pod.Repair {
	good := j.LastGood().Template
	if j.in.RepairSince == nil || good == "" || good == j.Desired.Template {
		return pod.Repair{}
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

// canMigrate reports whether a pod has a container with a changed image and a writable volume, and on-failure is not Rollback. If
// such a container runs for migrationTime, the pod no longer goes back.
func (j *judge) canMigrate(p *Pod) bool {
	return j.protectsData() && slices.ContainsFunc(p.withChangedImage(new(j.LastGood())), func(c Container) bool { return c.HasData })
}

func (j *judge) hasMigrated(p *Pod) bool { return slices.Contains(j.LastGood().MigratedIn, p.name()) }

// trackMigrations records the pods in which a later revision may have migrated the data of the good revision. That takes a
// container with a changed image or a new sidecar, in this pod or in a pod that shares its volumes. An edit of only a ConfigMap, a
// variable or a command never counts as a migration.
//
// The record belongs to the good revision, and outlasts the release that caused it. So if the next release fails too, that failure
// does not bring back the old program either.
func (j *judge) trackMigrations() {
	if len(j.Good) == 0 {
		return
	}
	good := &j.Good[len(j.Good)-1]
	for _, p := range j.pods(func(p *Pod) bool { return p.hasData() && !j.hasMigrated(p) && (j.isOnTrial(p) || !j.RunsGood(p)) }) {
		migratedByOther := j.in.SharesData && len(good.MigratedIn) > 0
		changed := slices.Concat(p.withChangedImage(good), p.successors(good))
		good.LaterImageRan = good.LaterImageRan || slices.ContainsFunc(changed, func(c Container) bool { return c.HasData })
		if migratedByOther || slices.ContainsFunc(changed, func(c Container) bool { return j.mayHaveMigrated(p, c) }) {
			good.MigratedIn = union(good.MigratedIn, []string{p.name()})
		}
	}
}

// mayHaveMigrated reports whether a container with a writable volume has run for migrationTime in one go, or has completed as an
// init container.
func (j *judge) mayHaveMigrated(p *Pod, c Container) bool {
	if !c.HasData {
		return false
	}
	if c.MayHaveCompleted || c.LongestRun >= migrationTime {
		return true
	}
	// The event of an exit may be late, so an inspection must confirm that the container still runs.
	isRunning := !c.RunningSince.IsZero()
	return isRunning && j.confirmedAfter(p, pod.FromWallTime(c.RunningSince, j.in.Now), migrationTime)
}

// withChangedImage returns the containers of a pod whose image no container of a good revision has. The other containers need no
// protection, because an image can read the data that it has written itself.
func (p *Pod) withChangedImage(good *Revision) []Container {
	return slices.DeleteFunc(slices.Clone(p.Containers), func(c Container) bool {
		for _, before := range good.Containers {
			hasSameID := c.ImageID != "" && c.ImageID == before.ImageID
			hasSameReference := c.Image == before.Image && !c.ImageDiffers(before.Inputs)
			if hasSameID || hasSameReference {
				return true
			}
		}
		return len(good.Containers) == 0 && p.Template == good.Template // an earlier nodelet version stored only the template
	})
}

// successors returns the newly added sidecars that have a writable volume, if a SidecarSet or a container of the good revision is
// gone. Such a sidecar may have taken over the data of the removed container, and migrated it.
func (p *Pod) successors(good *Revision) []Container {
	_, gone := good.Sets.Changes(p.Sets)
	for name := range good.Containers {
		if !slices.ContainsFunc(p.Containers, func(c Container) bool { return c.Name == name }) {
			gone = append(gone, name)
		}
	}
	if len(gone) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.Sidecars), func(c Container) bool { return !c.HasData || !good.Sets.Excludes(c.Set) })
}

func (p *Pod) hasData() bool {
	return slices.ContainsFunc(p.allContainers(), func(c Container) bool { return c.HasData })
}
