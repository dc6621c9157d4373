package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// hold is why the pods keep a revision that has failed.
type noRollbackReason string

const (
	rollbackAllowed noRollbackReason = ""
	isFirstInstall  noRollbackReason = "FirstInstall" // nothing is good yet
	userForbids     noRollbackReason = "OnFailure"    // on-failure is Hold
	onlySurgePod    noRollbackReason = "Surge"        // only a surge pod has a release that was never available
	dataMigrated    noRollbackReason = "Data"         // an old program may not read migrated data
)

// findNoRollbackReason returns the hold that applies if the desired revision has failed.
func (j *judge) findNoRollbackReason() noRollbackReason {
	onTrial := j.pods(j.isOnTrial)
	onlySurge := !slices.ContainsFunc(onTrial, func(p *Pod) bool { return !p.Surge })
	switch {
	case len(j.Good) == 0:
		return isFirstInstall
	case len(j.pods(j.hasReturned)) > 0:
		return rollbackAllowed
	case j.in.OnFailure == apps.OnFailureHold && len(onTrial) > 0:
		return userForbids
	case onlySurge && !j.Release.WasAvailable && (len(onTrial) > 0 || j.NoRollbackReason == onlySurgePod) && !j.StartsFromGood():
		return onlySurgePod
	case j.protectsData() && len(j.LastGood().MigratedIn) > 0:
		return dataMigrated
	}
	return rollbackAllowed
}

func (j *judge) protectsData() bool { return j.in.OnFailure != apps.OnFailureRollback }

// canMigrate reports whether a pod will be held if it runs for long enough.
func (j *judge) canMigrate(p *Pod) bool {
	return j.protectsData() && slices.ContainsFunc(p.withChangedImage(new(j.LastGood())), func(c Container) bool { return c.HasData })
}

func (j *judge) hasMigrated(p *Pod) bool { return slices.Contains(j.LastGood().MigratedIn, p.name()) }

// trackMigrations records the pods in which a later revision may have migrated the data of the good one. The record outlasts
// that revision, so that the failure of the next one does not bring back the old program either.
func (j *judge) trackMigrations() {
	if len(j.Good) == 0 {
		return
	}
	good := &j.Good[len(j.Good)-1]
	for _, p := range j.pods(func(p *Pod) bool { return p.hasData() && !j.hasMigrated(p) && (j.isOnTrial(p) || !j.RunsGood(p)) }) {
		migratedByOther := j.in.SharesData && len(good.MigratedIn) > 0
		changed := slices.Concat(p.withChangedImage(good), p.successors(good))
		if migratedByOther || slices.ContainsFunc(changed, func(c Container) bool { return j.mayHaveMigrated(p, c) }) {
			good.MigratedIn = union(good.MigratedIn, []string{p.name()})
		}
	}
}

func (j *judge) mayHaveMigrated(p *Pod, c Container) bool {
	// The event of an exit may be late, so an inspection must confirm that the container still runs.
	return c.HasData && (c.MayHaveCompleted || c.LongestRun >= migrationTime ||
		!c.RunningSince.IsZero() && j.confirmedAfter(p, pod.FromWallTime(c.RunningSince, j.in.Now), migrationTime))
}

// withChangedImage returns the containers of a pod whose image a good revision does not have. An image can read its own data.
func (p *Pod) withChangedImage(good *Revision) []Container {
	return slices.DeleteFunc(slices.Clone(p.Containers), func(c Container) bool {
		for _, before := range good.Containers {
			if c.ImageID != "" && c.ImageID == before.ImageID || c.Image == before.Image && !c.ImageDiffers(before.Inputs) {
				return true
			}
		}
		return len(good.Containers) == 0 && p.Template == good.Template // an earlier release has stored only the template
	})
}

// successors returns the added sidecars with data, if they may have taken it over from a set or a container that is gone.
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
