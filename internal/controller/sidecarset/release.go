package sidecarset

import (
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// A sidecar's configuration is often written for one version of the application. For example, a proxy's configuration names the
// application's port. If the two do not match, the probes may still pass. So while a release of a workload is in progress or has
// failed, a set's new configuration is kept out of the pods that do not have that release. The set's revision has not failed in
// that case: it only waits.
//
// Two kinds of edit never wait: an edit that changes only images, and an edit of the configuration that was made after the
// release failed.

// Release is a workload's release that is unfinished or has failed. It is set for a pod that starts from the workload's good
// revision instead of that release.
type Release struct {
	Workload string
	// FailedAt is when the release failed. It is zero if the release has not failed.
	FailedAt pod.Timestamp
}

func (r *Release) failed() bool { return !r.FailedAt.IsZero() }

// failedBefore reports whether the release failed before an edit. Only an edit in the current boot counts, because the wall
// clock cannot order the times of two earlier boots. r may be nil.
func (r *Release) failedBefore(edit, now pod.Timestamp) bool {
	return r != nil && r.failed() && edit.BootID == now.BootID && (r.FailedAt.BootID != now.BootID || r.FailedAt.Before(edit))
}

// progress returns Pending if a pod must get its workload's release before it gets the set's latest revision. Otherwise it
// returns Reached. release may be nil.
func (h History) progress(release *Release, group *revision.ReleaseState, podName string) revision.Progress {
	switch {
	case release == nil, group.Urgent:
	case group.ActionFor(podName, "", revision.Pending).From == revision.UseDesired: // the pod has no other revision to start from
	case h.reconfigures(group, group.LastGood()):
		return revision.Pending
	}
	return revision.Reached
}

// reconfigures reports whether the latest revision differs from the revision other in more than its images: in a ConfigMap
// value, or in another field of the set.
func (h History) reconfigures(group *revision.ReleaseState, other revision.Revision) bool {
	for _, start := range other.Containers {
		if len(group.Desired.Values.ChangedConfigMaps(start.Inputs)) > 0 {
			return true
		}
	}
	at, latest := h.index(other.Template), len(h)-1
	return at >= 0 && at != latest && injection.ConfigurationHash(h[at].Set) != injection.ConfigurationHash(h[latest].Set)
}

// awaitsRelease reports whether a pod must not get the latest revision, because it has yet to get its workload's release.
func (d *decider) awaitsRelease(p *PodState, group *revision.ReleaseState) bool {
	return d.History.progress(p.Release, group, p.Pod.Name) == revision.Pending
}
