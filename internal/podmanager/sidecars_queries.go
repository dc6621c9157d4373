package podmanager

import (
	"errors"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// topicSidecarSets is the topic of the problems that sidecars.settle returns.
const topicSidecarSets = "SidecarSets"

// Namespaces returns the labels that namespace selectors match. Other goroutines may read them.
func (m *Manager) Namespaces() sidecarset.Namespaces { return m.node.Namespaces }

// RefusedSidecarSets returns why valid SidecarSets of a delivery are not in force as declared.
func (m *Manager) RefusedSidecarSets(of objects.Set) (messages []string) {
	for p := range m.problems[topicSidecarSets] {
		if slices.ContainsFunc(of.SidecarSets, func(s *kruise.SidecarSet) bool { return s.Annotations[pod.OriginAnnotation] == p.Origin }) {
			messages = append(messages, p.Message)
		}
	}
	slices.Sort(messages)
	return messages
}

// CheckSidecarSetRestart reports whether a set is declared, and returns an error if a restart would not roll out.
func (m *Manager) CheckSidecarSetRestart(name string) (found bool, err error) {
	for _, p := range m.Progress().Problems {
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

// injectionFailure finds a pod that the set keeps from starting, now or when it is recreated. A rollout does not notice
// that if the edit changes no container. The result is zero if there is none.
func (s *sidecars) injectionFailure(set *kruise.SidecarSet, now pod.Timestamp) sidecarset.Progress {
	for _, key := range sortedKeys(s.pods.entries) {
		e := s.pods.entries[key]
		if e.desired == nil || !sidecarset.Matches(set, e.desired, s.node.Namespaces) {
			continue
		}
		if e.active != nil {
			if has, injected := e.active.sidecars[set.Name]; !injected || sidecarset.SetRevision(has.Revision) == s.newest(set.Name) {
				continue
			}
		}
		all, err := s.choose(e.desired, now)
		own, gets := all[set.Name]
		if err != nil || !gets {
			continue // a missing pinned revision is a problem of its own
		}
		if _, err := s.inject(e.desired, all); err == nil {
			continue
		}
		if _, err := s.inject(e.desired, pod.Sidecars{set.Name: own}); err != nil { // otherwise another set is the cause
			return sidecarset.Progress{State: sidecarset.StateFailed, Message: "pod " + key.String() + ": " + err.Error()}
		}
	}
	return sidecarset.Progress{}
}
