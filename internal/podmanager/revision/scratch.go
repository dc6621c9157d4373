package revision

import (
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// A rollback in place keeps the pod's emptyDirs, and so the files that the failed revision has left in them. They can break
// any container that mounts one, at any later start. The pod is replaced only when that seems to have happened.

// trackTaints maintains [History.Tainted].
func (j *judge) trackTaints() {
	maps.DeleteFunc(j.Tainted, func(uid types.UID, since time.Time) bool {
		mayKeepFiles := func(p Pod) bool { return p.UID == "" || p.UID == uid && !j.worksWithFilesOf(&p, since) }
		return !slices.ContainsFunc(j.in.Pods, mayKeepFiles)
	})
	if !j.Failed || j.Failure.Waiting {
		return
	}
	for _, p := range j.pods(func(p *Pod) bool { return j.onTrial(p) || p.Failure != nil }) {
		if slices.ContainsFunc(j.judged(p), func(c Container) bool { return c.HasScratch }) {
			if j.Tainted == nil {
				j.Tainted = map[types.UID]time.Time{}
			}
			j.Tainted[p.UID] = j.in.Now.Wall
		}
	}
}

// worksWithFilesOf reports whether all containers with an emptyDir have started after a failure, and have passed a probation.
func (j *judge) worksWithFilesOf(p *Pod, failure time.Time) bool {
	return p.ScratchUsedSince.After(failure) && j.wasReadyFor(p, probationPeriod)
}

// MayBeDamaged reports whether such files may be the reason why a container of a good revision does not work: it has exited
// twice in a row since the failure, or the good revision has failed before in its turn.
func (h *History) MayBeDamaged(uid types.UID, c Container) bool {
	since, tainted := h.Tainted[uid]
	crashLoops := c.CrashLoops() && c.Exits[0].StartedAt.After(since) && c.SiblingStartingSince.IsZero()
	return tainted && c.HasScratch && (crashLoops || h.Published() != nil && h.Retries > 0 && !c.Ready)
}
