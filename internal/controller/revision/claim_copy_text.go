package revision

import (
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
)

// Describe says what has happened to the claim and its copy. It quotes nothing, and is "" if there is no copy.
func (c *ClaimCopy) Describe() string {
	const byHand = "; nodelet help rollbacks shows how to go back to it by hand"
	claim := "claim " + c.Claim
	switch c.Stage {
	case Copying:
		return claim + " is being copied before the new image starts"
	case Restorable:
		return claim + " has a copy in " + c.Path + ", which a rollback restores unless the release has been ready"
	case Restoring:
		return c.describeComingRestore()
	case DataRestored:
		return claim + " was restored from its copy; " + describeDisplaced(c.Path)
	case Abandoned:
		return "the copy of " + claim + " in " + c.Path + " is not restored, because " + c.Why + byHand
	case CopyFailed:
		return claim + " was not copied, because " + c.Why
	case RestoreFailed:
		return "the copy of " + claim + " in " + c.Path + " could not be restored, because " + c.Why + byHand
	}
	return ""
}

func (c *ClaimCopy) describeComingRestore() string {
	return "claim " + c.Claim + " goes back to its copy; " + describeDisplaced(claims.DisplacedBy(c.Path))
}

func describeDisplaced(path string) string {
	return "the release's data stays in " + path + ", and may hold work that was done while the pod was unready"
}

// afterFailureNote returns the clauses about the claim that complete [History.WhatHappensNext], or "".
func (h *History) afterFailureNote() string {
	c := &h.Copy
	switch {
	case c.Stage == "" && h.NoRollbackReason == dataMigrated && h.CouldCopyClaim:
		return "; next time, the annotation " + apps.RollbackVolumeAnnotation + " can roll back a claim together with its pod"
	case c.Stage == "":
		return ""
	case c.Stage == DataRestored && h.LastGood().LaterImageRan:
		return "; claim " + c.Claim + " was not copied again when the release returned; the data of the earlier try stays in " + c.Path
	}
	note := "; " + c.Describe()
	if c.Stage == Restorable && h.StartsFromGood() {
		note = "; " + c.describeComingRestore()
	}
	if goesBack := c.MayBeRestored() || c.Stage == DataRestored; goesBack && h.State == Restored && h.Failure.Overdue {
		note += "; if its migration only needs more time, set " + apps.OnFailureAnnotation + ": Hold or a longer deadline, and then restart the workload"
	}
	return note
}

// claimNote returns the clause about the claim for a release that has not failed, or "".
func (h *History) claimNote() string {
	c := &h.Copy
	switch {
	case c.Stage == "":
		return ""
	case c.Stage == Abandoned && h.State == Trial: // as in every good release
		return "; a rollback no longer restores claim " + c.Claim + ", because " + c.Why + "; its copy is in " + c.Path
	}
	return "; " + c.Describe()
}
