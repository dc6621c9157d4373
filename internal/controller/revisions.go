package controller

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file connects the controllers to package revision. It gathers the facts that involve more than one workload or SidecarSet,
// and stores the release states and failure logs that result.

// releaseState returns a copy of the release state of a workload, which is empty for a Job or an unknown key.
func (w *workloads) releaseState(key apps.Key) *revision.ReleaseState {
	return new(w.states[key].Rollout.ReleaseState)
}

// actionOf returns the revision and the directives from which a pod's own containers start. Injected sidecars are not covered.
func (w *workloads) actionOf(desired *corev1.Pod) revision.Action {
	if !pod.FromWorkload(desired) {
		return revision.Action{}
	}
	owner, _ := apps.OwnerOf(desired)
	if command := w.states[owner].Command; command != nil {
		return revision.Action{Directives: command.Directives}
	}
	rollout := w.states[owner].Rollout
	action := rollout.ActionFor(desired)
	action.Directives.Builds = w.states[owner].Kept.Builds
	return action
}

// HasServed reports whether some pod of the same workload has been available with this pod's revision. It implements
// [podmanager.Controllers].
func (w *workloads) HasServed(desired *corev1.Pod) bool {
	owner, _ := apps.OwnerOf(desired)
	return w.releaseState(owner).IsProven(apps.RevisionOf(desired))
}

// keepsFailedRevision reports whether a pod still has its workload's desired revision although that revision has failed.
func (w *workloads) keepsFailedRevision(instance *podmanager.Instance) bool {
	owner, _ := apps.OwnerOf(instance.Desired)
	return w.releaseState(owner).HasStopped() && w.actionOf(instance.Desired).Unproven
}

// actionOf returns the revision from which the sidecars that the named set has injected into a pod start. The result has no directives
// for the containers.
func (s *sidecars) actionOf(name string, desired *corev1.Pod) revision.Action {
	latest, _ := s.histories[name].Latest()
	group := latest.Groups[sidecarset.GroupOf(desired)]
	return group.ActionFor(desired.Name, "", revision.Reached)
}

// judgedWithWorkload returns the state of the sidecars whose failure counts as a failure of the pod's workload. The result
// becomes [revision.Pod.Sidecars]. It omits a set that is on trial itself, a set with the failure policy Hold, and a set that no
// longer selects the pod.
func (s *sidecars) judgedWithWorkload(instance *podmanager.Instance) (out []revision.Container) {
	for _, name := range setNames(instance.Sidecars) {
		inj := instance.Sidecars[name]
		if !s.selects(name, instance.Desired) || s.revisions.Of(inj.Revision) == nil {
			continue
		}
		options := kruise.ExtensionOf(s.find(name))
		if options.OnFailure == apps.OnFailureHold || s.actionOf(name, instance.Desired).OnTrial {
			continue
		}
		for _, c := range sidecarset.Describe(s.revisions, inj, func(c string) revision.Container { return s.describeSidecar(instance, c) }) {
			c.Set, c.Deadline = name, options.Deadline
			out = append(out, c)
		}
	}
	return out
}

// hasUnproven reports whether a pod has a revision with which no pod has been available yet. That may be the revision of the
// pod's workload, or the revision of any SidecarSet other than except.
func (s *sidecars) hasUnproven(instance *podmanager.Instance, except string) bool {
	for name := range instance.Sidecars {
		if name != except && s.actionOf(name, instance.Desired).Unproven {
			return true
		}
	}
	return s.workloads.actionOf(instance.Desired).Unproven
}

// othersOnTrial reports whether a pod is not ready and something other than the named set may be the cause: a new revision of the
// pod's workload, or a new revision of another set. A first install and a bare Pod have no good revision, so they count as new
// until the pod has been ready. The result becomes [sidecarset.PodState.OthersOnTrial].
func (s *sidecars) othersOnTrial(name string, instance *podmanager.Instance) bool {
	owner, _ := apps.OwnerOf(instance.Desired)
	hasNoGoodRevision := len(s.workloads.releaseState(owner).Good) == 0
	countsAsNew := hasNoGoodRevision && !instance.WasReady
	return !instance.IsReady() && (s.hasUnproven(instance, name) || countsAsNew)
}

// versionsFor returns a function that identifies the desired revision of a SidecarSet in a workload's pods. Package revision uses
// it as [revision.Input.SetVersion] to notice that a set was edited after a failure. The result includes the set's generation, so
// that an edit of the set's selectors counts too.
func (s *sidecars) versionsFor(p *workloadPlan) func(name string) string {
	return func(name string) string {
		set := s.find(name)
		if set == nil {
			return revision.Desired{}.ID()
		}
		desired := revision.Desired{Template: s.latestRevisionName(name), Values: s.valuesOf(injection.OnlySidecars(set, p.templatePod()))}
		return fmt.Sprint(desired.ID(), " ", set.Generation)
	}
}

func sameReleaseState(a, b revision.ReleaseState) bool { return reflect.DeepEqual(a, b) }

// storeGroups stores the release states of a set, one for each group of pods. They are saved as part of the set's latest revision.
func (s *sidecars) storeGroups(name string, groups sidecarset.Groups) {
	s.editHistories(func(state *historyState) {
		history := state.histories[name]
		latest := &history[len(history)-1]
		latest.Groups, latest.Fallback, latest.FailedConfigs = groups, "", nil
	})
}

// groupExists reports whether the workload or the Pod that forms a SidecarSet's group of pods still exists. If so, a group
// without pods may get pods again. It is passed as [sidecarset.Input.GroupExists].
func (s *sidecars) groupExists(key string) bool {
	for owner := range s.workloads.states {
		if key == sidecarset.GroupOfWorkload(owner) {
			return true
		}
	}
	for _, e := range s.pods.Entries {
		if e.Desired != nil && key == sidecarset.GroupOf(e.Desired) {
			return true
		}
	}
	return false
}

// reportFailures returns the effects for the failures that a decision has found.
func (s *sidecars) reportFailures(name string, d sidecarset.Decision) (out []podmanager.Effect) {
	for _, key := range d.FailedGroups {
		group := d.Groups[key]
		report := sidecarset.ReportOf(s.find(name), group)
		message := "Revision " + d.Status.LatestRevision + ": " + report.Message
		out = append(out, sidecarSetEvent(name, corev1.EventTypeWarning, report.EventReason, message))
	}
	for _, key := range slices.Sorted(maps.Keys(d.Evidence)) {
		out = append(out, ReadFailureLog{Owner: sidecarSetKey(name), Group: key, Evidence: d.Evidence[key]})
	}
	return out
}

// FailureLogRead is the result of ReadFailureLog.
type FailureLogRead struct {
	podmanager.ControllerEvent
	ReadFailureLog
	Lines       []string
	ProbeAnswer string
}

func (e FailureLogRead) handle(m *Manager) {
	if e.Owner.Kind != kruise.Kind {
		m.workloads.setReleaseState(e.Owner, m.workloads.releaseState(e.Owner).WithLog(e.Lines, e.ProbeAnswer))
		m.changes.schedule(stepPlan)
		return
	}
	latest, _ := m.sidecars.histories[e.Owner.Name].Latest()
	if group, exists := latest.Groups[e.Group]; exists {
		groups := maps.Clone(latest.Groups)
		groups[e.Group] = group.WithLog(e.Lines, e.ProbeAnswer)
		m.sidecars.storeGroups(e.Owner.Name, groups)
	}
}
