package podmanager

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/revision"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// neighbours implements [revision.Neighbours] for one workload or SidecarSet.
type neighbours struct {
	*workloads
	self apps.Key
	now  pod.Timestamp
}

// maxDependencyStart is how long a starting pod excuses the exits of others.
const maxDependencyStart = 10 * time.Minute

// Starting implements [revision.Neighbours]. It names the same pod every time, because the name is stored.
func (n neighbours) Starting(release pod.Timestamp) (first string) {
	for key := range n.states {
		// After a restart of the agent, a pod that was being replaced is missing until its source has synced.
		if at := n.history(key).Since; n.plans[key] == nil && n.states[key].ManifestRemovedAt.IsZero() && n.isRecent(release, at) {
			return "a source of manifests"
		}
	}
	for _, e := range n.pods.entries {
		if e.active == nil || e.desired == nil || e.key.Cluster || n.isOwn(e) {
			continue
		}
		if n.isRecent(release, e.active.versionAt) && n.isStarting(e) && !n.sharesOnlySchedule(e, release) {
			name := "pod " + e.key.String()
			first = min(cmp.Or(first, name), name)
		}
	}
	return first
}

// isOwn reports whether a pod belongs to the workload, or has the set and may be waiting for its sidecars.
func (n neighbours) isOwn(e *entry) bool {
	_, injected := e.active.sidecars[n.self.Name]
	return e.owner() == n.self || n.self.Kind == kruise.Kind && injected
}

// sharesOnlySchedule reports whether a pod and the object both follow tags, in different files. No delivery connects them, although
// their schedules make them change together.
func (n neighbours) sharesOnlySchedule(e *entry, release pod.Timestamp) bool {
	var own objects.Object
	if p := n.plans[n.self]; p != nil {
		own = p.object
	} else if set := n.sidecars.find(n.self.Name); set != nil {
		own = set
	}
	other := n.plans[e.owner()]
	return release.BootID == n.now.BootID && own != nil && other != nil && apps.FollowsTags(own) && apps.FollowsTags(other.object) &&
		pod.Origin(own) != other.origin()
}

func (n neighbours) isRecent(release, at pod.Timestamp) bool {
	return n.belongsTo(release, at) && at.Age(n.now) < maxDependencyStart
}

// belongsTo reports whether a change is part of a release. After a reboot, all are.
func (n neighbours) belongsTo(release, at pod.Timestamp) bool {
	return !at.IsZero() && (release.BootID != n.now.BootID || !at.Before(release))
}

// isStarting reports whether the active pod is on its way to being ready or, for a Job, to being complete.
func (n neighbours) isStarting(e *entry) bool {
	instance, owner := e.active, e.owner()
	switch {
	case n.isHook(owner): // whatever depends on it has not started yet
		return false
	case owner.Kind == "CronJob", instance.suspended != nil, instance.terminated() && !instance.deleting:
		return false
	case instance.containerReport(n.node).Crashed(), n.history(owner).IsFailing(n.now):
		return false // two bad workloads must not excuse each other
	case instance.report.Record.Sandbox.Failure != nil && instance.report.Record.Sandbox.Failure.Class == pod.ClassConflict:
		return false // it waits for a host port
	case !instance.hasRun() && instance.report.Record.Started.Since(n.now) > maxDependencyStart:
		return false // it was stuck before this boot
	case instance.isPostponed() && instance.isReady():
		return instance.update.blockedBy.Reason == reasonPulling
	}
	return owner.Kind == "Job" || !instance.isReady() || !instance.isUpToDate(instance.desired) ||
		instance.hasOwner() && instance.desired != e.desired // an unchanged bare Pod keeps its earlier pointer
}

// Suspects implements [revision.Neighbours]. A retry can take the pod down again, so only the workloads of the same manifest
// file count: those of other files may belong to any application.
func (n neighbours) Suspects(failed *revision.Pod, release pod.Timestamp) (names []string) {
	own := n.pods.entries[pod.ObjectKey{NamespacedName: failed.Pod}].lastDesired()
	for _, instance := range n.pods.live() {
		if pod.Origin(instance.desired) != pod.Origin(own) {
			continue
		}
		owner := n.pods.entries[instance.key].owner()
		h := n.history(owner)
		doubtful := h.Failure != nil || h.Desired.Template != "" && h.IsUnproven(instance.key.Name)
		if owner != n.self && doubtful && n.belongsTo(release, cmp.Or(h.Since, instance.report.Record.Started)) {
			names = append(names, owner.String())
		}
	}
	for _, set := range n.suspectedSets(failed) {
		names = append(names, sidecarSetKey(set).String())
	}
	return names
}

// suspectedSets returns the sets that a workload's pod has gained or lost, and those whose latest revision is unproven in it.
func (n neighbours) suspectedSets(failed *revision.Pod) (names []string) {
	for _, good := range n.history(n.self).Good {
		gained, lost := good.Sets.Changes(failed.Sets)
		names = slices.Concat(names, gained, lost)
	}
	for _, name := range failed.Sets {
		if group := n.sidecars.group(name, sidecarset.GroupOfWorkload(n.self)); group.Failure != nil || group.IsUnproven(failed.Pod.Name) {
			names = append(names, name)
		}
	}
	return names
}

// Version implements [revision.Neighbours].
func (n neighbours) Version(suspect string) string {
	for _, set := range n.sidecars.active {
		if sidecarSetKey(set.Name).String() == suspect {
			values := n.node.valuesOf(sidecarset.OnlySidecars(set, n.plans[n.self].templatePod()))
			desired := revision.Desired{Template: n.sidecars.latestRevisionName(set.Name), Values: values}
			return fmt.Sprint(desired.ID(), " ", set.Generation) // the generation covers the selectors
		}
	}
	return n.history(apps.ParseKey(suspect)).Desired.ID()
}
