package pod

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Annotations of the pods of workloads.
const (
	// WorkloadAnnotation names the workload that created a pod, such as "Deployment/web".
	WorkloadAnnotation = "nodelet.dev/workload"
	// CommandOfAnnotation marks the pod of a command Job, and names the workload that the pod was copied from.
	CommandOfAnnotation = "nodelet.dev/command-of"
	// CommandLabelsAnnotation has the labels of that workload's pod, as KEY=VALUE with commas between. NetworkPolicies use them.
	CommandLabelsAnnotation = "nodelet.dev/command-labels"
	// DefaultContainerAnnotation names the container that a command uses unless the user names another container.
	DefaultContainerAnnotation = "kubectl.kubernetes.io/default-container"
	// KeepEmptyDirsAnnotation, if "true", keeps the content of emptyDir volumes when a container is updated in place.
	KeepEmptyDirsAnnotation = "nodelet.dev/keep-empty-dirs"
	// RestartOnLowerMemoryLimitAnnotation makes a container restart when its memory limit is lowered. A rollout sets it until one pod
	// has started successfully with the new limit.
	RestartOnLowerMemoryLimitAnnotation = "nodelet.dev/prove-limits"
)

// Annotations of workloads. The agent's controllers read them, and the engine warns of them on a pod.
const (
	// FollowTagsAnnotation on a workload or a SidecarSet is a cron schedule. At those times, a new build of one of its image tags
	// becomes a new revision.
	FollowTagsAnnotation = "nodelet.dev/follow-tags"
	// IgnoreProblemsAnnotation lists the kinds of problems that a workload, a bare Pod or a Service does not raise, separated by commas.
	IgnoreProblemsAnnotation = "nodelet.dev/ignore-problems"
	// OnFailureAnnotation says what a workload or a SidecarSet does with the pods in which a revision has failed. Without
	// it, they return to the last good revision unless they may have migrated data.
	OnFailureAnnotation = "nodelet.dev/on-failure"
	// RollbackVolumeAnnotation names a volume of a workload's only pod. The claim of that volume is copied before a new image starts,
	// and goes back to the copy if that release is rolled back without ever having been ready.
	RollbackVolumeAnnotation = "nodelet.dev/rollback-volume"
)

// SurgeSuffix is the name suffix of the extra pod created during a rolling update. A workload's other pods have a
// numeric suffix.
const SurgeSuffix = "-surge"

// FromWorkload reports whether a local workload, such as a Deployment, created the pod. After an in-place update, such
// a pod must be equivalent to a newly created one.
func FromWorkload(p *corev1.Pod) bool {
	return p.Annotations[WorkloadAnnotation] != "" && !FromCluster(p)
}

// IsSurge reports whether a pod is the surge pod of a workload.
func IsSurge(p *corev1.Pod) bool { return FromWorkload(p) && strings.HasSuffix(p.Name, SurgeSuffix) }

// RestartsOnLowerMemoryLimit reports whether a pod has RestartOnLowerMemoryLimitAnnotation.
func RestartsOnLowerMemoryLimit(p *corev1.Pod) bool {
	return p.Annotations[RestartOnLowerMemoryLimitAnnotation] != ""
}

// LowersMemoryLimit reports whether a pod or one of its containers has a tighter memory limit than before.
func LowersMemoryLimit(before, after *corev1.Pod) bool {
	for c := range Containers(&after.Spec) {
		if old, _ := Find(&before.Spec, c.Name); old != nil && ResourcesOf(&c.Resources).LowersMemoryLimit(ResourcesOf(&old.Resources)) {
			return true
		}
	}
	return ResourcesOfPod(after).LowersMemoryLimit(ResourcesOfPod(before))
}
