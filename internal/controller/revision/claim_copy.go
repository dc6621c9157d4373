package revision

import (
	"path"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
)

// This file decides when the claim that [apps.RollbackVolumeAnnotation] names is copied, and when that copy is restored (INV-47).
// The copy has its own stages, and adds no state to the release. The release sees only one difference: while the copy is
// restorable, a possible migration does not prevent a rollback.
//
//	no copy     the old pod has stopped, and the next pod has a new image     Copying, or CopyFailed
//	Copying     the task ends                                                 Restorable, or CopyFailed; see also afterCopy
//	Copying     the release is reverted or stopped                            no copy
//	Restorable  the pod has stopped, and the next pod has the earlier images  Restoring
//	Restorable  somebody may rely on the newer data                           Abandoned
//	Restoring   the task ends                                                 DataRestored, or RestoreFailed

// CopyStage says how far a [ClaimCopy] has come. The values are stored.
type CopyStage string

// The stages. No container mounts the claim in Copying and Restoring. The last four stages only serve to tell users what has happened.
const (
	Copying       CopyStage = "Copying"
	Restorable    CopyStage = "Restorable"
	Restoring     CopyStage = "Restoring"
	DataRestored  CopyStage = "Restored"
	Abandoned     CopyStage = "Abandoned"
	CopyFailed    CopyStage = "CopyFailed"
	RestoreFailed CopyStage = "RestoreFailed"
)

// ClaimCopy is the latest copy of a workload's claim. An earlier nodelet version drops it from the history, so a downgrade leaves
// the copy unused.
type ClaimCopy struct {
	Stage CopyStage `json:"stage"`
	copyRef
	// Path is the location of the copy or, after the restore, of the displaced data.
	Path string      `json:"path,omitempty"`
	Dirs claims.Dirs `json:"dirs,omitzero"`
	// Why is why the copy was abandoned, or why a task has failed. Detail is [claims.Result.Detail].
	Why    string `json:"why,omitempty"`
	Detail string `json:"detail,omitempty"`
}

// copyRef names a copy. Images has the images of the good revision, whose data the copy holds.
type copyRef struct {
	Claim  string   `json:"claim"`
	Name   string   `json:"name"`
	Images []string `json:"images"`
}

// keptCopy is a copy that may be on disk. Obsolete means that it is being removed.
type keptCopy struct {
	copyRef
	Obsolete bool `json:"obsolete,omitempty"`
}

// IsBusy reports whether the claim is being copied or restored.
func (c *ClaimCopy) IsBusy() bool { return c.Stage == Copying || c.Stage == Restoring }

// MayBeRestored reports whether a restore may yet displace what is written to the claim now.
func (c *ClaimCopy) MayBeRestored() bool { return c.Stage == Restorable || c.Stage == Restoring }

// IsActive reports whether the copy still has an effect on pods.
func (c *ClaimCopy) IsActive() bool { return c.IsBusy() || c.MayBeRestored() }

// HasFailed reports whether the claim could not be copied or restored.
func (c *ClaimCopy) HasFailed() bool { return c.Stage == CopyFailed || c.Stage == RestoreFailed }

// IsAt reports whether the copy, or the data that it has displaced, is listed as the claim of the given name.
func (c *ClaimCopy) IsAt(name string) bool { return path.Base(c.Path) == name }

// Suits reports whether the copy holds the data for a pod whose containers write to the claim with the given images.
func (c *ClaimCopy) Suits(writers []string) bool {
	return len(writers) > 0 && len(without(writers, c.Images)) == 0
}

// NextPod describes the pod that a workload wants to run, whether or not it has started.
type NextPod struct {
	// Claim is the claim of the active copy, or else the claim that the annotation names.
	Claim string
	// Writers has the images of the pod's containers that can write to the claim. GoodImages has all images of the good revision.
	Writers, GoodImages []string
	// Obstacle is why a copy would not hold the good revision's data, or "".
	Obstacle string
	// Containers has the state of the pod's containers, if it has started.
	Containers []Container
	// CanStart means that the pod has not started, that its predecessor has stopped, and that nothing suspends it.
	CanStart bool
}

// NewImages returns the images that can write to the claim, and that the good revision does not have.
func (p *NextPod) NewImages() []string { return without(p.Writers, p.GoodImages) }

// PrepareClaim returns the task that must end before the pod starts, or "". If there is a task, the pod's predecessor must be
// replaced, not updated in place. The returned history has begun the task if the predecessor has stopped.
func (h *History) PrepareClaim(p NextPod, now time.Time) (History, claims.TaskKind) {
	out := h.clone()
	switch c := &out.Copy; {
	case c.Stage == Restoring:
		return out, claims.Restore
	case c.Stage == Restorable && c.Suits(p.Writers):
		if p.CanStart {
			c.Stage = Restoring
		}
		return out, claims.Restore
	case c.Stage == Restorable: // the release or its correction runs
		return out, ""
	case len(p.NewImages()) == 0:
		if c.Stage == Copying {
			*c = ClaimCopy{}
		}
		out.reportNewBuild(p, now)
		return out, ""
	case c.Stage == Copying:
		return out, claims.Copy
	case out.Release.HadCopy:
		return out, ""
	}
	task := out.beginCopy(p, now)
	return out, task
}

// beginCopy handles the first pod with a new image.
func (h *History) beginCopy(p NextPod, now time.Time) claims.TaskKind {
	if good := h.LastGood(); good.LaterImageRan || len(good.MigratedIn) > 0 {
		if h.Copy.Stage != "" {
			h.Release.HadCopy = true // a correction keeps the existing copy, or the reason why there is none
			return ""
		}
		p.Obstacle = "a later image than the good revision's has already run on the claim"
	}
	if p.Obstacle != "" {
		h.skipCopy(p, p.Obstacle, now)
		return ""
	}
	if p.CanStart {
		h.Copy = ClaimCopy{Stage: Copying, copyRef: h.newCopyRef(p, now)}
		h.KeptCopies = append(h.KeptCopies[max(0, len(h.KeptCopies)-maxKeptCopies+1):], keptCopy{copyRef: h.Copy.copyRef})
	}
	return claims.Copy
}

// reportNewBuild tells users that the annotation has not protected them from a tag that has moved. A tag is resolved only when its
// container starts, which is too late for a copy.
func (h *History) reportNewBuild(p NextPod, now time.Time) {
	isNewBuild := func(c Container) bool {
		good := h.LastGood().Containers[c.Name]
		return slices.Contains(p.Writers, c.Image) && c.Image == good.Image && c.ImageDiffers(good.Inputs)
	}
	if h.State == Trial && !h.Release.HadCopy && slices.ContainsFunc(p.Containers, isNewBuild) {
		h.skipCopy(p, "a new build of the same tag has started; give each version its own tag, or set "+apps.FollowTagsAnnotation, now)
	}
}

func (h *History) skipCopy(p NextPod, why string, now time.Time) {
	h.Copy, h.Release.HadCopy = ClaimCopy{Stage: CopyFailed, copyRef: h.newCopyRef(p, now), Why: why}, true
}

// newCopyRef chooses a name that no other copy has, even if the clock has been set back.
func (h *History) newCopyRef(p NextPod, at time.Time) copyRef {
	for ; ; at = at.Add(time.Second) {
		name := claims.CopyName(p.Claim, at)
		if name != h.Copy.Name && !slices.ContainsFunc(h.KeptCopies, func(k keptCopy) bool { return k.Name == name }) {
			return copyRef{Claim: p.Claim, Name: name, Images: p.GoodImages}
		}
	}
}

// AbandonCopy returns the history in which the copy is no longer restorable, because somebody other than the unready release may use
// the claim. It cancels an unfinished copy, which the next start makes again. A restore that has begun runs to its end.
func (h *History) AbandonCopy(why string) History {
	out := h.clone()
	if out.Copy.Stage == Copying {
		out.Copy = ClaimCopy{}
	}
	if out.Copy.Stage == Restorable {
		out.Copy.Stage, out.Copy.Why = Abandoned, why
		out.Release.MissedRestore = out.StartsFromGood()
	}
	return out
}

// ClaimTask returns the task of a history whose copy is busy.
func (h *History) ClaimTask(namespace string) claims.Task {
	if h.Copy.Stage == Restoring {
		task := h.Copy.task(claims.Restore, namespace)
		task.Dirs = h.Copy.Dirs
		return task
	}
	return h.Copy.task(claims.Copy, namespace)
}

// Removals returns the tasks that remove the obsolete copies.
func (h *History) Removals(namespace string) (tasks []claims.Task) {
	for _, kept := range h.KeptCopies {
		if kept.Obsolete {
			tasks = append(tasks, kept.task(claims.RemoveCopy, namespace))
		}
	}
	return tasks
}

func (c copyRef) task(kind claims.TaskKind, namespace string) claims.Task {
	return claims.Task{Kind: kind, Claim: types.NamespacedName{Namespace: namespace, Name: c.Claim}, Copy: c.Name}
}

// FinishTask returns the history after one of its tasks has ended.
func (h *History) FinishTask(task claims.Task, result claims.Result) History {
	out := h.clone()
	c, failed := &out.Copy, result.Failure != ""
	forget := func() {
		out.KeptCopies = slices.DeleteFunc(out.KeptCopies, func(k keptCopy) bool { return k.Name == task.Copy })
	}
	switch {
	case task.Kind == claims.RemoveCopy:
		forget()
	case task.Kind == claims.Copy && failed:
		c.Stage, c.Why, c.Detail = CopyFailed, result.Failure, result.Detail
		out.Release.HadCopy = true
		forget()
	case task.Kind == claims.Copy:
		out.afterCopy(result)
	case failed:
		c.Stage, c.Why, c.Detail = RestoreFailed, result.Failure, result.Detail
		out.Release.MissedRestore = out.StartsFromGood()
		// The directories may be exchanged although the task has failed, so the copy is left to the user.
		forget()
	default:
		c.Stage, c.Path = DataRestored, result.Path
		out.afterRestore()
		forget()
	}
	return out
}

// afterCopy records a complete copy. A release that returns by itself after a restore still gets a copy, because it would otherwise
// migrate the only good data. But that copy is left to the user, or each round of an outage would leave another directory behind.
func (h *History) afterCopy(result claims.Result) {
	h.Copy.Stage, h.Copy.Path, h.Copy.Dirs = Restorable, result.Path, result.Dirs
	h.Release.HadCopy = true
	if h.Release.HadRestore {
		h.Copy.Stage, h.Copy.Why = Abandoned, "the release has returned after an earlier restore"
	}
}

// afterRestore records that the claim has the good revision's data again.
func (h *History) afterRestore() {
	good := &h.Good[len(h.Good)-1]
	good.MigratedIn, good.LaterImageRan = nil, false
	h.Release.HadCopy, h.Release.HadRestore = false, h.StartsFromGood()
	if h.State == Restored {
		h.Release.Retries = maxRetries
	}
}

// markObsoleteCopies runs when the candidate passes its trial. A copy is obsolete if the candidate uses the data with another image.
// After a return to the images of a copy, the user may still want that copy.
func (j *judge) markObsoleteCopies() {
	var writers []string
	for _, p := range j.pods(func(p *Pod) bool { return p.Template == j.Candidate.Template }) {
		for _, c := range p.Containers {
			if c.HasData {
				writers = append(writers, c.Image)
			}
		}
	}
	for i, kept := range j.KeptCopies {
		j.KeptCopies[i].Obsolete = kept.Obsolete || len(without(writers, kept.Images)) > 0
	}
}

// forgetOldCopy stops telling users about a copy, once the data has no relation to it any more.
func (j *judge) forgetOldCopy() {
	if !j.Copy.IsActive() && !j.LastGood().LaterImageRan {
		j.Copy = ClaimCopy{}
	}
}
