package podmanager

import (
	"maps"
	"reflect"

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

// history returns a copy of the history of a workload, which is empty for a Job or an unknown key.
func (w *workloads) history(key apps.Key) *revision.History {
	return new(w.states[key].Rollout.History)
}

// group returns a copy of the history of a set in one group of pods.
func (s *sidecars) group(name, key string) *revision.History {
	latest, _ := s.histories[name].Latest()
	return new(latest.Groups[key])
}

// historiesOf returns the histories of a pod's workload and of its sets.
func (s *sidecars) historiesOf(instance *podInstance) []*revision.History {
	histories := []*revision.History{s.workloads.history(s.pods.entries[instance.key].owner())}
	for name := range instance.sidecars {
		histories = append(histories, s.group(name, sidecarset.GroupOf(instance.desired)))
	}
	return histories
}

// unjudged returns the value of [revision.Pod.Sidecars].
func (s *sidecars) unjudged(instance *podInstance) (out []revision.Container) {
	for _, name := range setNames(instance.sidecars) {
		injection := instance.sidecars[name]
		if !s.selects(name, instance.desired) || s.revisions.Of(injection.Revision) == nil {
			continue
		}
		options := kruise.ExtensionOf(s.find(name))
		if options.OnFailure == apps.OnFailureHold || s.group(name, sidecarset.GroupOf(instance.desired)).CanFail(instance.pod.Name) {
			continue
		}
		for _, c := range s.revisions.Describe(injection, func(c string) revision.Container { return instance.describeSidecar(s.node, c) }) {
			c.Set, c.Deadline = name, options.Deadline
			out = append(out, c)
		}
	}
	return out
}

// onTrial reports whether a pod has an unproven revision of a SidecarSet other than the named one.
func (s *sidecars) onTrial(instance *podInstance, except string) bool {
	for name := range instance.sidecars {
		if name != except && s.group(name, sidecarset.GroupOf(instance.desired)).IsUnproven(instance.pod.Name) {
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
		return !s.workloads.history(owner).IsUnproven(instance.pod.Name)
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

// storeGroup stores the history of a set in one group.
func (s *sidecars) storeGroup(name, key string, group revision.History) {
	latest, _ := s.histories[name].Latest()
	groups := maps.Clone(latest.Groups)
	groups[key] = group
	s.storeGroups(name, groups)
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
			out = append(out, ReadFailureLog{Owner: sidecarSetKey(name), Group: key, Path: path})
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
		m.sidecars.storeGroup(e.Owner.Name, e.Group, group.WithLog(e.Lines))
	}
}
