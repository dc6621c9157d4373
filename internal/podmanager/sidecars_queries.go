package podmanager

import (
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
