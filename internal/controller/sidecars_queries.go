package controller

import (
	"cmp"
	"errors"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// sidecarSetProblemsKey is the key under which the pod manager stores the problems that sidecars.syncSets returns.
const sidecarSetProblemsKey = "SidecarSets"

// RejectedSidecarSets returns why valid SidecarSets in a source snapshot are not active as declared.
func (m *Manager) RejectedSidecarSets(snapshot objects.Set) (messages []string) {
	for p := range m.pods.ProblemsOf(sidecarSetProblemsKey) {
		if slices.ContainsFunc(snapshot.SidecarSets, func(s *kruise.SidecarSet) bool {
			return s.Annotations[pod.OriginAnnotation] == p.Origin
		}) {
			messages = append(messages, p.Message)
		}
	}
	slices.Sort(messages)
	return messages
}

// CheckSidecarSetRestart reports whether a set is declared, and returns an error if a restart would not roll out.
func (m *Manager) CheckSidecarSetRestart(name string) (found bool, err error) {
	for _, p := range m.pods.Problems() {
		if p.Kind == kruise.Kind && p.Object.Name == name {
			return true, errors.New(p.Message)
		}
	}
	switch set := m.sidecars.find(name); {
	case set == nil:
		return false, nil
	case set.Spec.UpdateStrategy.Paused:
		return true, errors.New("spec.updateStrategy.paused is set")
	case set.Spec.UpdateStrategy.Type == kruise.NotUpdate:
		return true, errors.New("spec.updateStrategy.type is NotUpdate; use nodelet restart POD -c CONTAINER")
	}
	return true, nil
}

// views returns the status of the active sets. It returns nil until the runtime's pods have been listed for the first time. If a
// rollout step has run for the same event, decisions holds its results, so that they are not computed again.
func (s *sidecars) views(decisions map[string]sidecarset.Decision, now pod.Timestamp) (out []SidecarSetView) {
	s.discardOutdated()
	if !s.pods.RuntimeListed {
		return nil
	}
	for _, set := range s.active {
		if completed := s.completed[set.Name]; completed != nil {
			if completed.view == nil {
				completed.view = new(s.view(set, completed.Decision, now))
			}
			out = append(out, *completed.view)
			continue
		}
		decision, decided := decisions[set.Name]
		if !decided {
			decision = sidecarset.Decide(s.rolloutInput(set.Name, set, now))
		}
		out = append(out, s.view(set, decision, now))
	}
	return out
}

func (s *sidecars) view(set *kruise.SidecarSet, d sidecarset.Decision, now pod.Timestamp) SidecarSetView {
	if d.Progress.State == sidecarset.StateUpdated || !s.blockedSince[d.Status.LatestRevision].IsZero() {
		d.Progress = cmp.Or(s.injectionFailure(set, now), d.Progress)
	}
	d.Status.ObservedGeneration = set.Generation
	return SidecarSetView{
		Set: set, Status: d.Status, Progress: d.Progress, Pods: d.PodStatuses,
		Revisions: slices.Clone(s.histories[set.Name]),
	}
}

// injectionFailure looks for a pod that the set keeps from starting, either now or when the pod is recreated, and returns that
// as a failed rollout. The rollout itself does not notice such a pod if the edit changes no container. The result is zero if
// there is no such pod.
func (s *sidecars) injectionFailure(set *kruise.SidecarSet, now pod.Timestamp) sidecarset.Progress {
	for _, key := range podmanager.SortedKeys(s.pods.Entries) {
		e := s.pods.Entries[key]
		if e.Desired == nil {
			continue
		}
		if e.Active != nil {
			current, injected := e.Active.Sidecars[set.Name]
			if !injected || current.Revision.Name == s.latestRevisionName(set.Name) {
				continue
			}
		}
		if !injection.Matches(set, e.Desired, s.node.Namespaces) {
			continue
		}
		all, err := s.SidecarsFor(e.Desired, now)
		inj, willHave := all[set.Name]
		if err != nil || !willHave {
			continue // a missing pinned revision is reported separately
		}
		if _, err := injection.InjectValid(e.Desired, all, s.revisions); err == nil {
			continue
		}
		// The set is the cause only if it also fails when it is injected alone. Otherwise another set is the cause.
		if _, err := injection.InjectValid(e.Desired, pod.Sidecars{set.Name: inj}, s.revisions); err != nil {
			return sidecarset.Progress{State: sidecarset.StateFailed, Message: "pod " + key.String() + ": " + err.Error()}
		}
	}
	return sidecarset.Progress{}
}
