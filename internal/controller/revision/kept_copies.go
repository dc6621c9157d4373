package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/claims"
)

// This file decides when the copies of a claim are removed. A trial proves little, so one copy outlasts it: the newest copy that was
// not made for a correction. It is called the spare copy, and gives way when the disk needs its room.

// keptCopy is a copy that may be on disk.
type keptCopy struct {
	copyRef
	// Unfinished means that the copy is being made, or was cancelled.
	Unfinished bool `json:"unfinished,omitempty"`
	// OnTrial means that no revision has proven itself on the claim since the copy was made.
	OnTrial bool `json:"onTrial,omitempty"`
	// ForCorrection means that the copy holds what an earlier release has left, which has failed or has been replaced in its trial.
	ForCorrection bool `json:"forCorrection,omitempty"`
	// Spare means that the copy has outlasted a trial, and may be erased if its room is needed. Obsolete means that it is being removed.
	Spare    bool `json:"spare,omitempty"`
	Obsolete bool `json:"obsolete,omitempty"`
}

func (h *History) keep(c keptCopy) {
	h.KeptCopies = append(h.KeptCopies[max(0, len(h.KeptCopies)-maxKeptCopies+1):], c)
}

// findKept returns the index of the named copy in KeptCopies, or -1.
func (h *History) findKept(name string) int {
	return slices.IndexFunc(h.KeptCopies, func(k keptCopy) bool { return k.Name == name })
}

func (h *History) forgetKept(name string) {
	h.KeptCopies = slices.DeleteFunc(h.KeptCopies, func(k keptCopy) bool { return k.Name == name })
}

// isCorrection reports whether a new copy of a claim would be made for a correction. A release may be ready although it has damaged the
// data. Its correction then makes it the good revision, but the copy from before both releases is the copy that must stay.
func (h *History) isCorrection(claim string) bool {
	isOnTrial := func(k keptCopy) bool { return k.Claim == claim && k.OnTrial && !k.Unfinished }
	return h.laterImageRan() || slices.ContainsFunc(h.KeptCopies, isOnTrial)
}

// endTrialOfCopies runs when a release settles, and when the good revision has served for as long as a trial after a rollback.
func (j *judge) endTrialOfCopies() {
	for i := range j.KeptCopies {
		j.KeptCopies[i].OnTrial = false
	}
}

// findLastingCopy returns the index of the copy that outlasts the next trial, or -1.
func (h *History) findLastingCopy() int {
	for i, kept := range slices.Backward(h.KeptCopies) {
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
				writers = append(writers, c.Image)
			}
		}
	}
	lasting := j.findLastingCopy()
	for i := range j.KeptCopies {
		kept := &j.KeptCopies[i]
		isOutdated := len(without(writers, kept.Images)) > 0
		kept.Spare = isOutdated && i == lasting
		kept.Obsolete = kept.Obsolete || (isOutdated && i != lasting)
	}
}

// SpareCopy returns the copy that may be erased if its room is needed.
func (h *History) SpareCopy() (spare ClaimCopy, found bool) {
	i := slices.IndexFunc(h.KeptCopies, func(k keptCopy) bool { return k.Spare })
	if i < 0 {
		return spare, false
	}
	return ClaimCopy{copyRef: h.KeptCopies[i].copyRef}, true
}

// ProtectSpareCopy returns the history in which no copy is erased for its room until the next release has passed.
func (h *History) ProtectSpareCopy() History {
	out := h.clone()
	for i := range out.KeptCopies {
		out.KeptCopies[i].Spare = false
	}
	return out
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

// ForgetDirectory returns the history without a copy or displaced data that has been erased, and reports whether it had either.
func (h *History) ForgetDirectory(name string) (out History, changed bool) {
	isLatest := h.Copy.IsAt(name) && !h.Copy.IsActive()
	if !isLatest && h.findKept(name) < 0 {
		return *h, false
	}
	out = h.clone()
	out.forgetKept(name)
	if isLatest {
		out.Copy = ClaimCopy{}
	}
	return out, true
}
