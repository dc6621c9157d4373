package podmanager

import (
	"maps"
	"reflect"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podmanager/revision"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// This file has the facts about the whole node that the judgement of a revision needs, and stores its results.

// valuesOf returns today's values of a pod's containers.
func (n *node) valuesOf(p *corev1.Pod) pod.Inputs {
	if n.Objects == nil {
		return pod.Inputs{}
	}
	return values.OfPod(p, n.Objects, n.HashKey)
}

// maxDependencyStart is how long a starting pod excuses the exits of others.
const maxDependencyStart = 10 * time.Minute

// othersStarting returns [revision.Input.OthersStarting] for the local pods that are not excluded.
func (w *workloads) othersStarting(now pod.Timestamp, excluded func(*entry) bool) func(pod.Timestamp) bool {
	return func(since pod.Timestamp) bool {
		for _, e := range w.pods.entries {
			if e.active == nil || e.desired == nil || e.key.Cluster || excluded(e) {
				continue
			}
			at := e.active.versionAt
			sameReleaseOrBoot := since.BootID != now.BootID || !at.Before(since)
			if !at.IsZero() && sameReleaseOrBoot && at.Since(now) < maxDependencyStart && w.isStarting(e, now) {
				return true
			}
		}
		return false
	}
}

// isStarting reports whether the active pod is on its way to being ready or, for a Job, to being complete.
func (w *workloads) isStarting(e *entry, now pod.Timestamp) bool {
	instance, owner := e.active, e.owner()
	history := w.states[owner].Rollout.History
	switch {
	case owner.Kind == "CronJob", instance.suspended != nil, instance.terminated() && !instance.deleting:
		return false
	case instance.containerReport(w.node).Crashed(), history.IsFailing(now):
		return false // two bad workloads must not excuse each other
	case !instance.hasRun() && instance.report.Record.Started.Since(now) > maxDependencyStart:
		return false // it was stuck before this boot
	case instance.isPostponed() && instance.isReady():
		return instance.update.blockedBy.Reason == reasonPulling
	}
	return owner.Kind == "Job" || !instance.isReady() || !instance.isUpToDate(instance.desired) ||
		instance.hasOwner() && instance.desired != e.desired // an unchanged bare Pod keeps its earlier pointer
}

// onTrial reports whether a pod has an unproven revision of a SidecarSet other than the named one.
func (s *sidecars) onTrial(instance *podInstance, except string) bool {
	for name := range instance.sidecars {
		latest, _ := s.histories[name].Latest()
		if group := latest.Groups[sidecarset.GroupOf(instance.desired)]; name != except && group.IsUnproven(instance.pod.Name) {
			return true
		}
	}
	return false
}

// isOnlyChange is [revision.Pod.OnlyChange] for a set in a pod that is not ready.
func (s *sidecars) isOnlyChange(name string, instance *podInstance) bool {
	if instance.isReady() || s.onTrial(instance, name) {
		return false
	}
	if owner, owned := apps.OwnerOf(instance.desired); owned {
		history := s.workloads.states[owner].Rollout.History
		return !history.IsUnproven(instance.pod.Name)
	}
	return instance.versionAt.IsZero() && !instance.containerReport(s.node).Crashed() // a bare Pod's own version is not judged
}

func sameHistory(a, b revision.History) bool { return reflect.DeepEqual(a, b) }

// storeGroups stores the histories of a set with its latest revision.
func (s *sidecars) storeGroups(name string, groups sidecarset.Groups) {
	s.editHistories(func(state *historyState) {
		history := state.histories[name]
		latest := &history[len(history)-1]
		latest.Groups, latest.Fallback, latest.FailedConfigs = groups, "", nil
	})
}

// groupExists is [sidecarset.Input.GroupExists].
func (s *sidecars) groupExists(key string) bool {
	for owner := range s.workloads.states {
		if key == sidecarset.GroupOfWorkload(owner) {
			return true
		}
	}
	for _, e := range s.pods.entries {
		if e.desired != nil && key == sidecarset.GroupOf(e.desired) {
			return true
		}
	}
	return false
}

// reportFailures returns the effects for the failures that a decision has found.
func (s *sidecars) reportFailures(name string, d sidecarset.Decision) (out []Effect) {
	for _, key := range d.FailedGroups {
		set, group := s.find(name), d.Groups[key]
		message := "Revision " + d.Status.LatestRevision + ": " + sidecarset.DescribeFailure(set, group)
		out = append(out, sidecarSetEvent(name, corev1.EventTypeWarning, group.EventReason(), message))
		if path := group.Failure.LogPath; path != "" {
			out = append(out, ReadFailureLog{Owner: sidecarSetOwner(set), Group: key, Path: path})
		}
	}
	return out
}

// FailureLogRead is the result of ReadFailureLog.
type FailureLogRead struct {
	ReadFailureLog
	Lines []string
}

func (e FailureLogRead) apply(m *Manager) {
	if e.Owner.Kind != kruise.Kind {
		m.workloads.editState(e.Owner, func(s *workload.State) { s.Rollout.History = s.Rollout.History.WithLog(e.Lines) })
		m.syncDesiredPods()
		return
	}
	latest, _ := m.sidecars.histories[e.Owner.Name].Latest()
	if group, exists := latest.Groups[e.Group]; exists {
		groups := maps.Clone(latest.Groups)
		groups[e.Group] = group.WithLog(e.Lines)
		m.sidecars.storeGroups(e.Owner.Name, groups)
	}
}
