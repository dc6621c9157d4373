package revision

import (
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
)

// Describe says what has happened to the claim and its copy. It quotes nothing, and is "" if there is no copy.
func (c *ClaimCopy) Describe() string {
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
		return "the copy of " + claim + " in " + c.Path + " is not restored automatically, because " + c.Why
	case CopyFailed:
		return claim + " was not copied, because " + c.Why
	case RestoreFailed:
		return "the copy of " + claim + " in " + c.Path + " could not be restored, because " + c.Why
	}
	return ""
}

func (c *ClaimCopy) describeComingRestore() string {
	return "claim " + c.Claim + " goes back to its copy; " + describeDisplaced(claims.DisplacedBy(c.Path))
}

func describeDisplaced(path string) string {
	return "the release's data stays in " + path + " until nodelet claims delete, and may hold work that was done while the pod was unready"
}

// adviceForNewerData returns a clause for a user who wants the earlier data back, or "" if there is no unused copy.
func (c *ClaimCopy) adviceForNewerData() string {
	if c.Stage == Abandoned || c.Stage == RestoreFailed {
		return "; nodelet help rollbacks shows how to go back to it by hand"
	}
	return ""
}

// afterFailureNote returns the clauses about the claim that complete [History.WhatHappensNext], or "".
func (h *History) afterFailureNote() string {
	c := &h.Copy
	switch {
	case c.Stage == "" && h.NoRollbackReason == dataMigrated && h.CouldCopyClaim:
		return "; next time, the annotation " + apps.RollbackVolumeAnnotation + " can roll back a claim together with its pod"
	case c.Stage == "":
		return ""
	}
	note := "; " + c.Describe() + c.adviceForNewerData()
	if c.Stage == Restorable && h.StartsFromGood() {
		note = "; " + c.describeComingRestore()
	}
	if goesBack := c.MayBeRestored() || c.Stage == DataRestored; goesBack && h.State == Restored && h.Failure.Overdue {
		note += "; for a long migration, set " + apps.OnFailureAnnotation + ": Hold or a longer deadline, then restart"
	}
	return note
}
