package target

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// BestPod returns the pod to connect to: preferably a ready one, then one that runs or is about to.
func BestPod(pods []*corev1.Pod) *corev1.Pod {
	rank := func(p *corev1.Pod) int {
		switch {
		case p.DeletionTimestamp != nil:
			return 4
		case podutil.IsPodReady(p):
			return 0
		case pod.HasRunningContainer(p):
			return 1
		case p.Status.Phase == corev1.PodRunning:
			return 2
		case Starting(p):
			return 3
		}
		return 5
	}
	return slices.MinFunc(pods, func(a, b *corev1.Pod) int { return cmp.Compare(rank(a), rank(b)) })
}

// Starting reports whether a pod is pending, but neither stopped nor waiting for admission.
func Starting(p *corev1.Pod) bool {
	return p.Status.Phase == corev1.PodPending && p.Status.Reason == ""
}

// Containers returns the names of all containers of a pod: init, regular and ephemeral ones.
func Containers(p *corev1.Pod) []string {
	initial, regular, ephemeral := containersByKind(&p.Spec)
	return slices.Concat(initial, regular, ephemeral)
}

func containersByKind(spec *corev1.PodSpec) (initial, regular, ephemeral []string) {
	for i := range spec.InitContainers {
		initial = append(initial, spec.InitContainers[i].Name)
	}
	for i := range spec.Containers {
		regular = append(regular, spec.Containers[i].Name)
	}
	for i := range spec.EphemeralContainers {
		ephemeral = append(ephemeral, spec.EphemeralContainers[i].Name)
	}
	return initial, regular, ephemeral
}

// Container validates a container name. For an empty name it chooses the pod's default container, or else the first one
// that was not injected, and returns a hint if there are others. A hot-upgrade sidecar resolves to its serving
// hot-upgrade slot.
func Container(p *corev1.Pod, name string) (chosen, note string, err error) {
	initial, regular, ephemeral := containersByKind(&p.Spec)
	name = injection.ServingContainer(p, cmp.Or(name, p.Annotations[pod.DefaultContainerAnnotation]))
	switch all := Containers(p); {
	case slices.Contains(all, name):
		return name, "", nil
	case name != "" || len(regular) == 0:
		return "", "", fmt.Errorf("container %s is not in pod %s, choose one of: %s", name, p.Name, strings.Join(all, ", "))
	case len(regular) == 1:
		return regular[0], "", nil
	}
	chosen = regular[max(slices.IndexFunc(p.Spec.Containers, func(c corev1.Container) bool { return !pod.Injected(&c) }), 0)]
	note = fmt.Sprintf("container %s of pod %s; -c selects another one of: %s", chosen, p.Name, strings.Join(regular, ", "))
	if len(initial) > 0 {
		note += "; init containers: " + strings.Join(initial, ", ")
	}
	if len(ephemeral) > 0 {
		note += "; ephemeral containers: " + strings.Join(ephemeral, ", ")
	}
	return chosen, note, nil
}

// IsStopped reports whether a pod has stopped or terminated.
func IsStopped(p *corev1.Pod) bool {
	return p.DeletionTimestamp == nil && (status.Terminal(p.Status.Phase) || p.Status.Phase == corev1.PodPending && p.Status.Reason != "")
}
