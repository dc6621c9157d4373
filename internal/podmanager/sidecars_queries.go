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
