package specdiff

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// RunningPod is a workload's pod with its status in the container runtime.
type RunningPod struct {
	Pod      *corev1.Pod
	Observed pod.Observation // runtime pod status
	// ConfigHash hashes the current ConfigMaps and Secrets of a container.
	ConfigHash pod.ConfigHashFunc
}

// RecreatedContainers returns the containers that an update in place to next recreates.
func (r RunningPod) RecreatedContainers(next *corev1.Pod) (names []string) {
	for c := range pod.Containers(&next.Spec) {
		if r.recreates(next, c) {
			names = append(names, c.Name)
		}
	}
	return names
}

func (r RunningPod) recreates(next *corev1.Pod, c *corev1.Container) bool {
	old, _ := pod.Find(&r.Pod.Spec, c.Name)
	if old == nil || pod.KindOf(&next.Spec, c.Name) == pod.KindInit {
		return false
	}
	if status, found := r.Observed.Latest(c.Name); found { // it may still wait for an earlier in-place update
		return !status.Matches(next, c)
	}
	return pod.ContainerSpecHash(r.Pod, old) != pod.ContainerSpecHash(next, c)
}

// Drift describes how a pod updated in place (next) would still differ from a newly created one (fresh). It returns ""
// if they are equivalent.
func (r RunningPod) Drift(next, fresh *corev1.Pod) string {
	if drift := cmp.Or(podDrift(next, fresh), r.limitsDrift(next)); drift != "" {
		return drift
	}
	for c := range pod.Containers(&next.Spec) {
		if drift := r.containerDrift(next, c); drift != "" {
			return drift
		}
	}
	return ""
}

// podDrift compares the fields that are immutable after pod creation.
func podDrift(next, fresh *corev1.Pod) string {
	a, b, same := &next.Spec, &fresh.Spec, apiequality.Semantic.DeepEqual
	switch {
	case !same(regularInitContainers(a), regularInitContainers(b)) || !same(a.Volumes, b.Volumes) ||
		!same(a.ImagePullSecrets, b.ImagePullSecrets):
		return "its SidecarSets inject other init containers, volumes or pull secrets now"
	case pod.Priority(next) != pod.Priority(fresh) || !same(a.Overhead, b.Overhead):
		return "its PriorityClass or RuntimeClass has changed"
	}
	return ""
}

func regularInitContainers(spec *corev1.PodSpec) []corev1.Container {
	return slices.DeleteFunc(slices.Clone(spec.InitContainers), func(c corev1.Container) bool { return pod.IsSidecar(&c) })
}

// limitsDrift describes a resource change that an in-place resize cannot apply.
func (r RunningPod) limitsDrift(next *corev1.Pod) string {
	if qos.GetPodQOS(r.Pod) != qos.GetPodQOS(next) {
		return "its QoS class changes"
	}
	if pod.RestartsOnLowerMemoryLimit(next) && pod.ResourcesOfPod(next).LowersMemoryLimit(pod.ResourcesOfPod(r.Pod)) &&
		next.Spec.Resources != nil {
		return "it must start with its lower memory limit"
	}
	for i := range next.Spec.Volumes {
		if v := &next.Spec.Volumes[i]; pod.InMemory(v) {
			if before, after := pod.TmpfsBytes(r.Pod, v), pod.TmpfsBytes(next, v); after != 0 && (before == 0 || after < before) {
				return fmt.Sprintf("emptyDir %s gets smaller, and its content may not fit", v.Name)
			}
		}
	}
	return ""
}

func (r RunningPod) containerDrift(next *corev1.Pod, c *corev1.Container) string {
	old, _ := pod.Find(&r.Pod.Spec, c.Name)
	if old == nil {
		return ""
	}
	status, _ := r.Observed.Latest(c.Name)
	if r.recreates(pod.WithoutDirectives(next), c) { // a restart for other values keeps the volumes
		if _, shared := pod.EmptyDirsToReset(next, c); len(shared) > 0 {
			return fmt.Sprintf("container %s can write emptyDir %s, which another container uses", c.Name, shared[0])
		}
		// An earlier update may already have created the replacement container.
		if replacement, found := r.Observed.Successor(status); found && replacement.Matches(next, c) {
			return r.configDrift(next, replacement)
		}
		return ""
	}
	isInit := pod.KindOf(&next.Spec, c.Name) == pod.KindInit
	switch {
	case (isInit || !status.HashCoversDownwardAPI()) &&
		!slices.Equal(pod.StartupDownwardAPIValues(r.Pod, old), pod.StartupDownwardAPIValues(next, c)):
		return fmt.Sprintf("container %s reads a changed label or resource when it starts", c.Name)
	case isInit && pod.RestartsOnLowerMemoryLimit(next) && pod.ResourcesOf(&c.Resources).LowersMemoryLimit(pod.ResourcesOf(&old.Resources)):
		return fmt.Sprintf("container %s must run with its lower memory limit", c.Name)
	}
	return r.configDrift(next, status)
}

// configDrift checks whether a container that is not recreated was started with outdated ConfigMaps or Secrets.
func (r RunningPod) configDrift(next *corev1.Pod, status pod.Container) string {
	hashAtStart := status.Uses
	if hashAtStart == "" || slices.Contains(pod.RestartsOnChange(next), status.Name) ||
		pod.SameHash(hashAtStart, r.ConfigHash(next, status.Name)) {
		return ""
	}
	return fmt.Sprintf("container %s has outdated values of a ConfigMap or Secret", status.Name)
}
