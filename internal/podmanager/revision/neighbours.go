package revision

import (
	"nodelet.dev/nodelet/internal/pod"
)

// Neighbours describes the other workloads and SidecarSets, on which a revision may depend. Its methods may visit all
// pods, so they are called only after an exit or a failure. release is the time from which changes belong to the same release.
type Neighbours interface {
	// Starting names a pod of the same release or boot that is still starting, or returns "".
	Starting(release pod.Timestamp) string
	// Suspects names those that may have caused the failure of a pod, because they have changed too and are unproven.
	Suspects(failed *Pod, release pod.Timestamp) []string
	// Version identifies the desired revision of a suspect.
	Version(suspect string) string
}

// release returns the argument for [Neighbours].
func (j *judge) release() pod.Timestamp {
	if j.Retries > 0 {
		return pod.Timestamp{} // Since is the time of the retry
	}
	return j.Since.Add(-releaseWindow)
}

// awaitedDependency names something that is still starting, and may be the reason why a container exits. It may be "".
func (j *judge) awaitedDependency(p *Pod, c Container) string {
	// Another container of its pod is often unready because of the exits. That is an excuse only for a sidecar, for a
	// program that is known to work after exiting, or beside another new revision.
	mayNeedSibling := c.Set != "" || j.LastGood().Containers[c.Name].Recovered || !p.OnlyChange
	limit := maxSiblingStart
	if c.Set != "" && !j.isAdded(c) { // it has worked before, so the application is given its time
		limit = max(j.in.Deadline, c.Deadline)
	}
	switch {
	case mayNeedSibling && j.in.Now.Wall.Sub(c.SiblingStartingSince).Abs() < limit:
		return "another container of the pod"
	case j.in.Neighbours == nil:
		return ""
	}
	return j.in.Neighbours.Starting(j.release())
}

// awaitsDependency reports whether there is such a dependency. Its end causes no event, so it is polled.
func (j *judge) awaitsDependency(p *Pod, c Container) bool {
	if j.awaitedDependency(p, c) == "" {
		return false
	}
	j.requeue.WakeAt = pod.Earliest(j.requeue.WakeAt, j.in.Now.Add(dependencyCheckPeriod))
	return true
}

// suspects returns the value of [Failure.Suspects].
func (j *judge) suspects(failure *Failure) (versions map[string]string) {
	failed := j.pods(func(p *Pod) bool { return p.name() == failure.Pod })
	if j.in.Neighbours == nil || len(failed) == 0 {
		return nil
	}
	for _, name := range j.in.Neighbours.Suspects(failed[0], j.release()) {
		if versions == nil {
			versions = map[string]string{}
		}
		versions[name] = j.in.Neighbours.Version(name)
	}
	return versions
}

// SuspectEdited reports whether the possible cause of a failure has been edited, so that [Judge] will retry the revision.
func (h *History) SuspectEdited(n Neighbours) bool {
	if h.Failure != nil && n != nil {
		for name, version := range h.Failure.Suspects {
			if n.Version(name) != version {
				return true
			}
		}
	}
	return false
}
