package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// This file decides when the copies of a claim are removed. A trial proves little, so one copy outlasts it: the newest copy that was
// not made for a correction. It is called the spare copy, and gives way when the next copy needs its room. Disk pressure may
// erase every copy that is no longer restorable.

// keptCopy is a copy that may be on disk.
type keptCopy struct {
	copyRef
	// Unfinished means that the copy is being made, or was cancelled.
	Unfinished bool `json:"unfinished,omitempty"`
	// OnTrial means that no revision has proven itself on the claim since the copy was made.
	OnTrial bool `json:"onTrial,omitempty"`
	// ForCorrection means that the copy holds what an earlier release has left, which has failed or has been replaced in its trial.
	ForCorrection bool `json:"forCorrection,omitempty"`
	// Spare means that the copy has outlasted a trial, and may be erased for the next copy. Obsolete means that it is being removed.
	Spare    bool `json:"spare,omitempty"`
	Obsolete bool `json:"obsolete,omitempty"`
}

func (rs *ReleaseState) keep(c keptCopy) {
	rs.KeptCopies = append(rs.KeptCopies[max(0, len(rs.KeptCopies)-maxKeptCopies+1):], c)
}

// findKept returns the index of the named copy in KeptCopies, or -1.
func (rs *ReleaseState) findKept(name string) int {
	return slices.IndexFunc(rs.KeptCopies, func(k keptCopy) bool { return k.Name == name })
}

func (rs *ReleaseState) forgetKept(name string) {
	rs.KeptCopies = slices.DeleteFunc(rs.KeptCopies, func(k keptCopy) bool { return k.Name == name })
}

// isCorrection reports whether a new copy of a claim would be made for a correction. A release may be ready although it has damaged the
// data. Its correction then makes it the good revision, but the copy from before both releases is the copy that must stay.
func (rs *ReleaseState) isCorrection(claim string) bool {
	isOnTrial := func(k keptCopy) bool { return k.Claim == claim && k.OnTrial && !k.Unfinished }
	return rs.laterImageRan() || slices.ContainsFunc(rs.KeptCopies, isOnTrial)
}

// endTrialOfCopies runs when a release settles, and when the good revision has served for as long as a trial after a rollback.
func (j *judge) endTrialOfCopies() {
	for i := range j.KeptCopies {
		j.KeptCopies[i].OnTrial = false
	}
}

// findLastingCopy returns the index of the copy that outlasts the next trial, or -1.
func (rs *ReleaseState) findLastingCopy() int {
	for i, kept := range slices.Backward(rs.KeptCopies) {
		if !kept.Unfinished && !kept.ForCorrection && !kept.Obsolete {
			return i
		}
	}
	return -1
}

// markObsoleteCopies runs when the candidate passes its trial, or is the first good revision. A copy is outdated if the candidate uses
// the data with another image. After a return to the images of a copy, the user may still want that copy.
func (j *judge) markObsoleteCopies() {
	var writers []string
	for _, p := range j.pods(func(p *Pod) bool { return p.Template == j.Candidate.Template }) {
		for _, c := range p.Containers {
			if c.HasData {
				writers = append(writers, c.Images...)
			}
		}
	}
	lasting := j.findLastingCopy()
	for i := range j.KeptCopies {
		kept := &j.KeptCopies[i]
		isOutdated := len(pod.NewImages(writers, kept.Images)) > 0
		kept.Spare = isOutdated && i == lasting
		kept.Obsolete = kept.Obsolete || (isOutdated && i != lasting)
	}
}

// SpareCopy returns the copy that may be erased if the next copy needs its room.
func (rs *ReleaseState) SpareCopy() (spare ClaimCopy, found bool) {
	i := slices.IndexFunc(rs.KeptCopies, func(k keptCopy) bool { return k.Spare })
	if i < 0 {
		return spare, false
	}
	return ClaimCopy{copyRef: rs.KeptCopies[i].copyRef}, true
}

// ProtectSpareCopy returns the release state in which no copy is erased for the next copy until the next release has passed.
func (rs *ReleaseState) ProtectSpareCopy() ReleaseState {
	out := rs.clone()
	for i := range out.KeptCopies {
		out.KeptCopies[i].Spare = false
	}
	return out
}

// ErasableCopy is a copy that no rollback restores.
type ErasableCopy struct {
	Name  string
	Value CopyValue
}

// CopyValue orders copies by what the user loses with them, the smallest loss first.
type CopyValue int

const (
	// leftoverCopy is unfinished, or is being removed anyway.
	leftoverCopy CopyValue = iota
	// spareCopy holds the data from before a release that has passed its trial.
	spareCopy
	// correctionCopy holds what a release has left that has not passed its trial.
	correctionCopy
	// recentCopy is the way back from a release that may still fail, or has failed.
	recentCopy
	// wantedCopy holds the data for images to which the user has returned.
	wantedCopy
)

// ErasableCopies returns the copies that disk pressure may erase. KeptCopies has neither displaced data nor the copy of a failed
// restore, because FinishTask forgets a copy when its restore ends.
func (rs *ReleaseState) ErasableCopies() (copies []ErasableCopy) {
	for _, kept := range rs.KeptCopies {
		if !rs.Copy.IsActive() || kept.Name != rs.Copy.Name {
			copies = append(copies, ErasableCopy{Name: kept.Name, Value: rs.valueOf(kept)})
		}
	}
	return copies
}

func (rs *ReleaseState) valueOf(kept keptCopy) CopyValue {
	switch c := (ClaimCopy{copyRef: kept.copyRef}); {
	case kept.Unfinished, kept.Obsolete:
		return leftoverCopy
	case kept.Spare:
		return spareCopy
	case kept.ForCorrection:
		return correctionCopy
	case c.Suits(rs.CopiedFor.Images):
		return wantedCopy
	}
	return recentCopy
}

// Removals returns the tasks that remove the obsolete copies.
func (rs *ReleaseState) Removals(namespace string) (tasks []claims.Task) {
	for _, kept := range rs.KeptCopies {
		if kept.Obsolete {
			tasks = append(tasks, kept.task(claims.RemoveCopy, namespace))
		}
	}
	return tasks
}

// ForgetDirectory returns the release state without a copy or displaced data that has been erased, and reports whether it had either.
func (rs *ReleaseState) ForgetDirectory(name string) (out ReleaseState, changed bool) {
	isLatest := rs.Copy.IsAt(name) && !rs.Copy.IsActive()
	if !isLatest && rs.findKept(name) < 0 {
		return *rs, false
	}
	out = rs.clone()
	out.forgetKept(name)
	if isLatest {
		out.Copy.forget()
	}
	return out, true
}
