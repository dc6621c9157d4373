package apis

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/pod"
)

func variable(list string, place int, name string) *field.Path {
	return field.NewPath("spec", list).Index(place).Child("env").Key(name)
}

// validateVariables checks the variables by which a container says something of
// itself to nodelet.
func validateVariables(p *corev1.Pod) field.ErrorList {
	var all field.ErrorList
	for i := range p.Spec.Containers {
		c := &p.Spec.Containers[i]
		if _, err := pod.LaunchPriority(p, i); err != nil {
			value, _ := pod.Env(c, pod.LaunchEnv)
			all = append(all, field.Invalid(variable("containers", i, pod.LaunchEnv), value, err.Error()))
		}
		for _, name := range []string{pod.JobSidecarEnv, pod.JobIgnoreExitCodeEnv} {
			if value, given := pod.Env(c, name); given && value != pod.VariableTrue && value != pod.VariableFalse {
				all = append(all, field.NotSupported(variable("containers", i, name), value, []string{pod.VariableTrue, pod.VariableFalse}))
			}
		}
	}
	return all
}

// variablesWithoutEffect returns such variables that make no difference, each with the
// reason.
func variablesWithoutEffect(p *corev1.Pod) []string {
	var notes []string
	note := func(list string, i int, name, reason string) {
		notes = append(notes, fmt.Sprintf("%s has no effect: %s", variable(list, i, name), reason))
	}
	for i := range p.Spec.InitContainers {
		for _, name := range []string{pod.LaunchEnv, pod.JobSidecarEnv, pod.JobIgnoreExitCodeEnv, pod.JobImageEnv} {
			if _, given := pod.Env(&p.Spec.InitContainers[i], name); given {
				note("initContainers", i, name, "it is for normal containers")
			}
		}
	}
	sidecars := pod.JobSidecars(&p.Spec)
	for i := range p.Spec.Containers {
		c := &p.Spec.Containers[i]
		value, _ := pod.Env(c, pod.JobSidecarEnv)
		switch {
		case value != pod.VariableTrue || sidecars[c.Name]:
		case p.Spec.RestartPolicy == corev1.RestartPolicyAlways || p.Spec.RestartPolicy == "":
			note("containers", i, pod.JobSidecarEnv, "with the restart policy Always the other containers are never done")
		default:
			note("containers", i, pod.JobSidecarEnv, "the pod has no other containers that could be done")
		}
		if pod.IgnoresExitCode(c) && !sidecars[c.Name] {
			note("containers", i, pod.JobIgnoreExitCodeEnv, "it says something only of a container that ends with a job by "+pod.JobSidecarEnv)
		}
		if _, given := pod.Env(c, pod.JobImageEnv); given {
			note("containers", i, pod.JobImageEnv, "containers are stopped here, so none needs another image to end")
		}
	}
	return notes
}
