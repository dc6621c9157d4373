package injection

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Preview returns a new pod with the sidecars of the sets' declared versions, for checks that have only manifests.
func Preview(p *corev1.Pod, sets []*kruise.SidecarSet, namespaces Namespaces) *corev1.Pod {
	var versions []Version
	revisions := RevisionIndex{}
	for _, set := range ForNewPod(sets, p, namespaces) {
		versions, revisions[set.Name] = append(versions, Version{Set: set, Revision: set.Name}), set
	}
	if injected, err := Inject(p, NewInjections(versions, pod.Timestamp{}), revisions); err == nil {
		return injected
	}
	return p // the conflict keeps the new pod from starting, and its status says so
}
