package revision

import (
	"path"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// This file decides when the claim that [pod.RollbackVolumeAnnotation] names is copied, and when that copy is restored (INV-47).
// The claim is copied whenever a new image is about to write to it. The copy is restorable only if it holds the good revision's data, and
// only while nobody can have relied on newer data. Any other copy serves to go back by hand. Each list of images is a [pod.ImagesOf].
//
// The copy has its own stages (claim_copy_stages.go), and adds no state to the release. The release sees two differences: while the
// copy is restorable, a possible migration does not prevent a rollback, and the release fails if a restorable copy has no room.

// ClaimCopy is the latest copy of a workload's claim. A nodelet version before 0.4.0 drops it from the release state, so such a downgrade
// leaves the copy unused.
type ClaimCopy struct {
	Stage CopyStage `json:"stage"`
	copyRef
	// Path is the location of the copy or, after the restore, of the displaced data.
	Path string      `json:"path,omitempty"`
	Dirs claims.Dirs `json:"dirs,omitzero"`
	// Writers has the images that the copy is made for.
	Writers []string `json:"writers,omitempty"`
	// Why is why the copy is not restorable, or why a task has failed. Detail is [claims.Result.Detail].
	Why    string `json:"why,omitempty"`
	Detail string `json:"detail,omitempty"`
	// MayBeLate means that a hook or a Job of the release may have written to the claim before the copy.
	MayBeLate bool `json:"mayBeLate,omitempty"`
	// RefusesRelease means that the copy has failed for lack of room, and that the next call of Judge must fail the release.
	RefusesRelease bool `json:"refusesRelease,omitempty"`
}

// copyRef names a copy. Images has the images whose data the copy holds, as far as they are known.
type copyRef struct {
	Claim  string   `json:"claim"`
	Name   string   `json:"name"`
	Images []string `json:"images"`
}

// IsBusy reports whether the claim is being copied or restored.
func (c *ClaimCopy) IsBusy() bool { return c.Stage == Copying || c.Stage == Restoring }

// MayBeRestored reports whether a restore may yet displace what is written to the claim now.
func (c *ClaimCopy) MayBeRestored() bool { return c.Stage == Restorable || c.Stage == Restoring }

// IsActive reports whether the copy still has an effect on pods.
func (c *ClaimCopy) IsActive() bool { return c.IsBusy() || c.MayBeRestored() }

// NeedsWarning reports whether the claim could not be copied or restored, or whether the copy may have come too late.
func (c *ClaimCopy) NeedsWarning() bool {
	return c.Stage == CopyFailed || c.Stage == RestoreFailed || (c.Stage == Abandoned && c.MayBeLate)
}

// IsAt reports whether the copy, or the data that it has displaced, is listed as the claim of the given name.
func (c *ClaimCopy) IsAt(name string) bool { return path.Base(c.Path) == name }

// Suits reports whether the copy holds the data for a pod whose containers write to the claim with the given images.
func (c *ClaimCopy) Suits(writers []string) bool {
	return len(writers) > 0 && len(pod.NewImages(writers, c.Images)) == 0
}

// ClaimWriters names a claim, and the images of the containers that can write to it.
type ClaimWriters struct {
	Claim  string   `json:"claim"`
	Images []string `json:"images"`
}

func (w ClaimWriters) includes(other ClaimWriters) bool {
	return w.Claim == other.Claim && len(pod.NewImages(other.Images, w.Images)) == 0
}

// ClaimContent is the answer of a task of the kind [claims.Check].
type ClaimContent int

// The answers.
const (
	ContentUnknown ClaimContent = iota
	ClaimIsEmpty
	ClaimHasData
)

// NextPod describes the pod that a workload wants to run, whether or not it has started.
type NextPod struct {
	// Writers has the claim of the active copy, or else the claim that the annotation names.
	Writers ClaimWriters
	// GoodImages has all images of the good revision. GoodUsesClaim means that there is a good revision, and that it mounts the claim.
	GoodImages    []string
	GoodUsesClaim bool
	// Content is known only just after a check.
	Content ClaimContent
	// OtherWriter says how a hook or a Job of the release writes to the claim, or is "".
	OtherWriter string
	// IsRepair means that the pod begins or ends a repair; see [repair.Repair].
	IsRepair bool
	// OnFailure is [Input.OnFailure].
	OnFailure string
	// Containers has the state of the containers of the present pod, which may be the predecessor.
	Containers []Container
	// HasStarted means that the present pod has the images in Writers already.
	HasStarted bool
	// CanStart means that the pod has not started, that its predecessor has stopped, and that nothing suspends it.
	CanStart bool
}

// NewImages returns the images that can write to the claim, and that their containers lack in the good revision.
func (p *NextPod) NewImages() []string { return pod.NewImages(p.Writers.Images, p.GoodImages) }

// PrepareClaim returns the task that must end before the pod starts, or "". If there is a task, the pod's predecessor must be
// replaced, not updated in place. The returned release state has begun a copy or a restore if the pod could otherwise start.
func (rs *ReleaseState) PrepareClaim(p NextPod, now time.Time) (ReleaseState, claims.TaskKind) {
	out := rs.clone()
	var task claims.TaskKind
	switch c := &out.Copy; {
	case c.Stage == Restoring:
		task = claims.Restore
	case c.Stage == Restorable:
		task = out.prepareRestore(p)
	case len(p.NewImages()) == 0:
		if c.Stage == Copying {
			c.apply(copyWasCancelled)
		}
		out.reportNewBuild(p, now)
	case c.Stage == Copying:
		c.addPurpose(p) // a correction may arrive during the copy
		task = claims.Copy
	case !out.CopiedFor.includes(p.Writers):
		task = out.prepareCopy(p, now)
	}
	return out, task
}

// prepareRestore decides what becomes of a restorable copy. Only the images that the copy was made for may start on the newer data.
func (rs *ReleaseState) prepareRestore(p NextPod) claims.TaskKind {
	// An upgrade in two steps starts its second image on the data of the first. Nodelet 0.4.0 did that for every correction, and
	// has not stored which images its copy was made for.
	isFromEarlierVersion := rs.CopiedFor.Claim == ""
	allowsOtherImages := p.OnFailure == apps.OnFailureHold || isFromEarlierVersion
	if rs.Copy.Suits(p.Writers.Images) || (!allowsOtherImages && !rs.CopiedFor.includes(p.Writers)) {
		if p.CanStart {
			rs.Copy.apply(restoreBegan)
		}
		return claims.Restore
	}
	if !isFromEarlierVersion && !rs.CopiedFor.includes(p.Writers) {
		rs.CopiedFor = p.Writers
	}
	if p.IsRepair {
		*rs = rs.AbandonCopy(repairText)
	}
	return ""
}

// prepareCopy handles a pod with new images for which the claim has not been copied.
func (rs *ReleaseState) prepareCopy(p NextPod, now time.Time) claims.TaskKind {
	switch {
	case p.HasStarted: // the annotation was added, or the state file was lost, after that start
		if p.GoodUsesClaim && rs.Copy.Stage == noCopy {
			rs.skipCopy(p, laterImageText, now)
		}
		rs.CopiedFor = p.Writers
		return ""
	case !p.GoodUsesClaim && (p.Content == ContentUnknown || !p.CanStart): // data may still arrive before the start
		return claims.Check
	case !p.GoodUsesClaim && p.Content == ClaimIsEmpty:
		rs.CopiedFor = p.Writers
		return ""
	case p.CanStart:
		rs.beginCopy(p, now)
	}
	return claims.Copy
}

func (rs *ReleaseState) beginCopy(p NextPod, now time.Time) {
	ref, isCorrection := rs.newCopyRef(p, now), rs.isCorrection(p.Writers.Claim)
	if isCorrection && rs.CopiedFor.Claim == ref.Claim { // these images have run on the claim since the good revision
		ref.Images = rs.CopiedFor.Images
	}
	rs.Copy.apply(copyBegan)
	rs.Copy.copyRef = ref
	rs.Copy.addPurpose(p)
	rs.keep(keptCopy{copyRef: ref, Unfinished: true, OnTrial: true, ForCorrection: isCorrection})
}

// addPurpose records which pod an unfinished copy is made for, and whether that pod rules out a restore.
func (c *ClaimCopy) addPurpose(p NextPod) {
	c.Writers = p.Writers.Images
	switch {
	case c.Why != "":
	case !p.GoodUsesClaim:
		c.Why = "no good revision has used the claim"
	case p.IsRepair:
		c.Why = repairText
	case p.OtherWriter != "":
		c.Why, c.MayBeLate = p.OtherWriter+", so the copy may already have the release's changes", true
	}
}

// laterImageRan reports whether the claim may no longer hold the good revision's data.
func (rs *ReleaseState) laterImageRan() bool {
	good := rs.LastGood()
	return good.LaterImageRan || len(good.MigratedIn) > 0
}

// whyCopyIsNotRestorable returns why the unfinished copy will only serve to go back by hand, or "".
func (rs *ReleaseState) whyCopyIsNotRestorable() string {
	switch {
	case rs.laterImageRan():
		return laterImageText
	case rs.Release.HadRestore: // or each round of an outage would leave another directory behind
		return "the release has returned after an earlier restore"
	}
	return rs.Copy.Why
}

// reportNewBuild tells users that the annotation has not protected them from a tag that has moved. A tag is resolved only when its
// container starts, which is too late for a copy.
func (rs *ReleaseState) reportNewBuild(p NextPod, now time.Time) {
	isNewBuild := func(c Container) bool {
		good := rs.LastGood().Containers[c.Name]
		return slices.Contains(p.Writers.Images, pod.OwnImage(c.Name, c.Image)) && c.Image == good.Image && c.ImageDiffers(good.Inputs)
	}
	mayReport := rs.State == Trial && p.GoodUsesClaim && !rs.Release.HadCopy
	if mayReport && slices.ContainsFunc(p.Containers, isNewBuild) {
		rs.skipCopy(p, "a new build of the same tag has started; give each version its own tag, or set "+pod.FollowTagsAnnotation, now)
	}
}

func (rs *ReleaseState) skipCopy(p NextPod, why string, now time.Time) {
	ref := rs.newCopyRef(p, now)
	rs.Copy.apply(copyWasMissed)
	rs.Copy.copyRef, rs.Copy.Why, rs.Release.HadCopy = ref, why, true
}

// newCopyRef chooses a name that no other copy has, even if the clock has been set back.
func (rs *ReleaseState) newCopyRef(p NextPod, at time.Time) copyRef {
	for ; ; at = at.Add(time.Second) {
		name := claims.CopyName(p.Writers.Claim, at)
		if name != rs.Copy.Name && rs.findKept(name) < 0 {
			return copyRef{Claim: p.Writers.Claim, Name: name, Images: p.GoodImages}
		}
	}
}

// AbandonCopy returns the release state in which the copy is no longer restorable, because somebody other than the unready release may use
// the claim. It cancels an unfinished copy, which the next start makes again. A restore that has begun runs to its end.
func (rs *ReleaseState) AbandonCopy(why string) ReleaseState {
	out := rs.clone()
	if out.Copy.Stage == Copying {
		out.Copy.apply(copyWasCancelled)
	}
	if out.Copy.Stage == Restorable {
		out.Copy.apply(newerDataIsReliedOn)
		out.Copy.Why, out.Release.MissedRestore = why, out.StartsFromGood()
	}
	return out
}

// forgetOldCopy stops telling users about a copy, once the data has no relation to it any more. The next new image then gets its own
// copy.
func (j *judge) forgetOldCopy() {
	if len(j.Good) > 0 && !j.Copy.IsActive() && !j.LastGood().LaterImageRan {
		j.Copy.forget()
		j.CopiedFor = ClaimWriters{}
	}
}

// forget drops the record of an inactive copy, if there is one.
func (c *ClaimCopy) forget() {
	if c.Stage != noCopy {
		c.apply(copyWasForgotten)
	}
}
