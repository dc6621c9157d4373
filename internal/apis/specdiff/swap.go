package specdiff

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// SwapDrift describes why swapping the named containers of a workload's pod would not equal a new pod, or returns "". A release
// must then replace the pod, whatever its reason to restart the containers: an image, a value, a resize, a rollback or a retry.
//
// declared is the pod as its template declares it, so the containers of SidecarSets do not count.
func SwapDrift(declared *corev1.Pod, swapped []string) string {
	if pod.AlwaysSwaps(declared) {
		return ""
	}
	spec := &declared.Spec
	inits, probed := regularInitContainers(spec), firstWithReadinessProbe(spec)
	swapsRegular := slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool { return slices.Contains(swapped, c.Name) })
	for c := range pod.Containers(spec) {
		switch {
		case !slices.Contains(swapped, c.Name):
		case len(inits) > 0:
			return fmt.Sprintf("init container %s runs only in a new pod", inits[0].Name)
		case c.ReadinessProbe == nil && probed != "": // the pod would stay ready on a result from before the swap
			return fmt.Sprintf("container %s has no readiness probe, so the probe of container %s must pass again", c.Name, probed)
		case pod.CanChangePodNetwork(spec, c):
			return fmt.Sprintf("container %s may have changed the pod's network", c.Name)
		case swapsRegular && pod.KindOf(spec, c.Name) == pod.KindSidecar: // the program's last writes may go through the sidecar
			return fmt.Sprintf("sidecar %s must stop after the regular containers, and start before them", c.Name)
		}
	}
	return ""
}

// RestartDrift describes why a requested restart needs a new pod, or returns "".
func (r RunningPod) RestartDrift(declared *corev1.Pod) string {
	request, err := pod.ParseRestart(declared.Annotations[pod.RestartAnnotation])
	if err == nil && !pod.AlwaysSwaps(declared) && pod.RestartNeedsNewPod(r.Pod, request.Containers) {
		return "an init container must run again, and could fail on the emptyDir that it has filled"
	}
	return ""
}

func firstWithReadinessProbe(spec *corev1.PodSpec) (name string) {
	for c := range pod.Containers(spec) {
		if c.ReadinessProbe != nil {
			return c.Name
		}
	}
	return ""
}

// SwappedContainers returns the containers that start again in an update in place to next: the [RunningPod.RecreatedContainers],
// and the containers that restart for new values or new resources.
func (r RunningPod) SwappedContainers(next *corev1.Pod) (names []string) {
	for c := range pod.Containers(&next.Spec) {
		if r.recreates(next, c) || r.restartsForValues(next, c) || r.restartsForResize(next, c) {
			names = append(names, c.Name)
		}
	}
	return names
}

func (r RunningPod) restartsForValues(next *corev1.Pod, c *corev1.Container) bool {
	status, _ := r.Observed.Latest(c.Name)
	assigned, watched := pod.RolloutConfigHash(next, c.Name)
	return watched && !pod.SameHash(status.Uses, assigned) && assigned == r.ConfigHash(next, c.Name)
}

func (r RunningPod) restartsForResize(next *corev1.Pod, c *corev1.Container) bool {
	old, kind := pod.Find(&r.Pod.Spec, c.Name)
	return old != nil && kind != pod.KindInit && pod.ResizeRestarts(next, c, pod.ResourcesOfContainer(&r.Pod.Spec, old))
}
