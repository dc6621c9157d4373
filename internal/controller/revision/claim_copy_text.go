package revision

import (
	"cmp"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// These say why a copy is not restorable.
const (
	laterImageText = "a later image than the good revision's has already run on the claim"
	repairText     = "the release begins or ends a repair"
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
	case noCopy:
	}
	return ""
}

func (c *ClaimCopy) describeComingRestore() string {
	return "claim " + c.Claim + " goes back to its copy; " + describeDisplaced(claims.DisplacedBy(c.Path))
}

func describeDisplaced(path string) string {
	return "the release's data stays in " + path + " until nodelet claims delete, and may hold work that was done while the pod was unready"
}

// describeCopyBeforeCorrection returns a clause if the latest copy was made for a correction, and so has the data of an earlier release.
func (rs *ReleaseState) describeCopyBeforeCorrection() string {
	latest, earlier := rs.findKept(rs.Copy.Name), rs.findLastingCopy()
	if latest < 0 || !rs.KeptCopies[latest].ForCorrection || earlier < 0 {
		return ""
	}
	return "; the copy " + rs.KeptCopies[earlier].Name + " has older data"
}

// waysToMakeRoom says how users get a release to start whose copy has no room.
func waysToMakeRoom(m Manifest) string {
	return "free space (nodelet claims lists the data that earlier releases have left) or remove the annotation " +
		pod.RollbackVolumeAnnotation + ", then run " + cmp.Or(m.Restart, "nodelet restart")
}

// adviceForNewerData returns a clause for a user who wants the earlier data back, or "" if there is no unused copy.
func (c *ClaimCopy) adviceForNewerData() string {
	if c.Stage == Abandoned || c.Stage == RestoreFailed {
		return "; nodelet help rollback-data shows how to go back to it by hand"
	}
	return ""
}

// notesOnClaim returns the clauses about the claim that complete [ReleaseState.Outlook].
func (rs *ReleaseState) notesOnClaim(m Manifest) []string {
	c := &rs.Copy
	switch {
	case c.Stage == "" && rs.NoRollbackReason == dataMigrated && m.CouldCopyClaim:
		return []string{"next time, the annotation " + pod.RollbackVolumeAnnotation + " can roll back a claim together with its pod"}
	case c.Stage == "", rs.LacksRoom(): // the cause of a refusal describes the copy
		return nil
	}
	notes := []string{c.Describe() + rs.describeCopyBeforeCorrection() + c.adviceForNewerData()}
	if c.Stage == Restorable && rs.StartsFromGood() {
		notes = []string{c.describeComingRestore()}
	}
	if goesBack := c.MayBeRestored() || c.Stage == DataRestored; goesBack && rs.State == Restored && rs.Failure.Overdue {
		settings := pod.OnFailureAnnotation + ": Hold"
		if m.Deadline != "" {
			settings += " or a longer deadline"
		}
		notes = append(notes, "for a long migration, set "+settings+", then restart")
	}
	return notes
}
