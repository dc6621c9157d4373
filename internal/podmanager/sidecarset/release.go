package sidecarset

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/revision"
)

// A sidecar's configuration is often made for one version of the application, as a proxy's is for its port, and no probe
// need show a mismatch. While a release of the workload is in progress or has failed, new configuration therefore stays out of
// the pods that do not have that release. The set has not failed: it only waits. A new image alone never waits, and nor does
// configuration that is edited after the failure, or whose predecessor keeps all pods down. If the configuration fails instead,
// the workload goes back with it.

// Release is an unfinished or failed release of a workload, for a pod that starts from the good revision instead.
type Release struct {
	Workload string
	History  *revision.History
}

func (r *Release) failed() bool { return r.History.Published() != nil }

// progress returns Pending if the latest revision of a group waits for a release, which may be nil.
func (h History) progress(release *Release, group *revision.History, podName string) revision.Progress {
	switch {
	case release == nil, group.Urgent, release.History.FailedBefore(group.ConfiguredAt):
	case group.Choose(podName, revision.Pending) == revision.UseDesired: // the pod has no other revision to start from
	case h.reconfigures(group, group.LastGood()):
		return revision.Pending
	}
	return revision.Reached
}

// reconfigures reports whether the latest revision differs from another in more than its images.
func (h History) reconfigures(group *revision.History, other revision.Revision) bool {
	for _, start := range other.Containers {
		if len(group.Desired.Values.ChangedConfigMaps(start.Inputs)) > 0 {
			return true
		}
	}
	at, latest := h.index(other.Template), len(h)-1
	return at >= 0 && at != latest && configurationHash(h[at].Set) != configurationHash(h[latest].Set)
}

// configurationHash covers what a set injects, except its images.
func configurationHash(set *kruise.SidecarSet) string {
	sum := sha256.Sum256(kruise.Encode(kruise.Spec{
		Containers: withoutImages(set.Spec.Containers), InitContainers: withoutImages(set.Spec.InitContainers),
		Volumes: set.Spec.Volumes, PatchPodMetadata: set.Spec.PatchPodMetadata,
	}))
	return hex.EncodeToString(sum[:8])
}

// WithoutConfigurationOf returns the history of a group whose workload has failed after it was available. Configuration that
// became good with that release is unproven again. changed is false if there is none.
func (h History) WithoutConfigurationOf(workload *revision.History, key string) (group revision.History, changed bool) {
	group = h[len(h)-1].Groups[key]
	previous, onProbation := group.Predecessor()
	// The wall clock may have been set back between two boots.
	isOlder := group.ConfiguredAt.BootID == workload.ReleasedAt.BootID && !workload.ReleaseIncludes(group.ConfiguredAt)
	if !onProbation || isOlder || group.Failure != nil || !h.reconfigures(&group, previous) {
		return group, false
	}
	return group.WithoutLastGood(), true
}

// RestoresConfiguration reports whether a group goes back from its failed revision to other configuration.
func (h History) RestoresConfiguration(group *revision.History) bool {
	return group.Published() != nil && len(group.Held) == 0 && h.reconfigures(group, group.LastGood())
}

// awaitsRelease reports whether a pod must not get the latest revision, because it has yet to get its workload's release.
func (d *decider) awaitsRelease(p *PodState, group *revision.History) bool {
	return d.History.progress(p.Release, group, p.Pod.Name) == revision.Pending
}

// isUrgent reports whether no pod of a group serves, and the good revision of the set is to blame.
func (d *decider) isUrgent(members []*PodState, group *revision.History) bool {
	if slices.ContainsFunc(members, func(p *PodState) bool { return p.Ready }) {
		return false
	}
	return slices.ContainsFunc(members, func(p *PodState) bool {
		if !d.awaitsRelease(p, group) || p.Release.failed() && group.Retries == 0 { // configuration of a failed release needs its turn
			return false
		}
		return p.isObservable() && group.Proves(new(d.podToJudge(p))) && d.sidecarsKeepDown(p)
	})
}

// sidecarsKeepDown reports whether a container of the set crashes or hangs, while nothing that it may need is starting.
func (d *decider) sidecarsKeepDown(p *PodState) bool {
	fails := slices.ContainsFunc(d.Revisions.Describe(*p.Injection, p.Describe), func(c revision.Container) bool {
		hangs := c.Started && !c.Ready && d.elapsed(pod.FromWallTime(p.Since, d.Now), d.options.Deadline)
		return (hangs || c.CrashLoops()) && c.SiblingStartingSince.IsZero()
	})
	return fails && (d.Neighbours == nil || d.Neighbours.Starting(pod.Timestamp{}) == "")
}

// hasFailedRelease reports whether a pod still has the configuration of a release that has failed. Its readiness then
// neither proves that configuration nor keeps it from going back.
func (d *decider) hasFailedRelease(p *PodState, group *revision.History) bool {
	return d.awaitsRelease(p, group) && p.Release.failed() && !group.Proves(new(d.podToJudge(p)))
}
