package pod

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// OpenKruise's environment variables for job sidecars. The boolean ones take EnvTrue or EnvFalse.
const (
	// JobSidecarEnv marks a normal container that is terminated when the main containers have completed.
	JobSidecarEnv = "KRUISE_TERMINATE_SIDECAR_WHEN_JOB_EXIT"
	// JobIgnoreExitCodeEnv excludes the exit code of a job sidecar from the pod phase.
	JobIgnoreExitCodeEnv = "KRUISE_TERMINATE_SIDECAR_IGNORE_EXIT_CODE"
	// JobSidecarExitImageEnv names an image that exits immediately, for kubelets that cannot stop a sidecar otherwise. It has no
	// effect here.
	JobSidecarExitImageEnv = "KRUISE_TERMINATE_SIDECAR_WHEN_JOB_EXIT_WITH_IMAGE"

	EnvTrue  = "true"
	EnvFalse = "false"
)

// FromJob reports whether a Job controls the pod, on this node or in a cluster.
func FromJob(p *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(p)
	return owner != nil && owner.Kind == "Job"
}

// JobSidecars returns the names of a pod's job sidecars, or nil. A pod has none if its restart policy is Always,
// because it never completes, or if it has no main container.
func JobSidecars(spec *corev1.PodSpec) map[string]bool {
	if spec.RestartPolicy == corev1.RestartPolicyAlways {
		return nil
	}
	var names map[string]bool
	for i := range spec.Containers {
		if value, _ := Env(&spec.Containers[i], JobSidecarEnv); value == EnvTrue {
			if names == nil {
				names = map[string]bool{}
			}
			names[spec.Containers[i].Name] = true
		}
	}
	if len(names) == len(spec.Containers) {
		return nil
	}
	return names
}

// IgnoresExitCode reports whether the exit code of a job sidecar is excluded from the pod phase.
func IgnoresExitCode(c *corev1.Container) bool {
	value, _ := Env(c, JobIgnoreExitCodeEnv)
	return value == EnvTrue
}
