package pod

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Annotations of the pods of workloads.
const (
	// WorkloadAnnotation names the workload that created a pod, such as "Deployment/web".
	WorkloadAnnotation = "nodelet.dev/workload"
	// KeepEmptyDirsAnnotation, if "true", keeps the content of emptyDir volumes when a container is swapped.
	KeepEmptyDirsAnnotation = "nodelet.dev/keep-empty-dirs"
	// ProveLimitsAnnotation makes a container restart for a lower memory limit. A rollout sets it until a pod has
	// proven that the program can start with that limit.
	ProveLimitsAnnotation = "nodelet.dev/prove-limits"
)

// SurgeSuffix ends the name of a workload's temporary pod. The names of its other pods end in a number.
const SurgeSuffix = "-surge"

// FromWorkload reports whether a local workload created the pod. Such a pod must equal a new pod after an update.
func FromWorkload(p *corev1.Pod) bool {
	return p.Annotations[WorkloadAnnotation] != "" && !FromCluster(p)
}

// IsSurge reports whether a pod is the surge pod of a workload.
func IsSurge(p *corev1.Pod) bool { return FromWorkload(p) && strings.HasSuffix(p.Name, SurgeSuffix) }

// ProvesLimits reports whether a pod has ProveLimitsAnnotation.
func ProvesLimits(p *corev1.Pod) bool { return p.Annotations[ProveLimitsAnnotation] != "" }

// LowersMemoryLimit reports whether a pod or one of its containers has a tighter memory limit than before.
func LowersMemoryLimit(before, after *corev1.Pod) bool {
	for c := range Containers(&after.Spec) {
		if old, _ := Find(&before.Spec, c.Name); old != nil && ResourcesOf(&c.Resources).Shrinks(ResourcesOf(&old.Resources)) {
			return true
		}
	}
	return ResourcesOfPod(after).Shrinks(ResourcesOfPod(before))
}
