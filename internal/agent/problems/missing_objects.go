package problems

import (
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/references"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod/values"
)

// missingNamesMax is how many missing objects a problem names.
const missingNamesMax = 3

// addMissingObjects reports the ConfigMaps and Secrets that the next start of some pods would lack. That start may be days away. A pod
// that is pending already gets another problem, so it only continues this problem.
func (f *findings) addMissingObjects(s subject, owner objects.Object, pods []*corev1.Pod) {
	if owner.GetAnnotations()[references.AllowAnnotation] == "true" {
		return
	}
	var names []string
	grace := onlyIfListed
	for _, p := range pods {
		for _, missing := range values.Missing(p, s.Objects) {
			names = append(names, strings.ToLower(missing.Kind)+"/"+missing.Name)
			if p.Status.Phase != corev1.PodPending {
				grace = 0
			}
		}
	}
	slices.Sort(names)
	if len(names) > 0 {
		f.add(grace, agentapi.Problem{
			Kind: apps.ProblemMissingObject, Object: s.name,
			Cause:  "its next start will fail, because no manifest has " + printable.List(slices.Compact(names), ", ", missingNamesMax),
			Remedy: "add what is missing to a manifest, or remove the reference",
		})
	}
}

// podsThatStartAgain returns the pods whose containers are restarted whenever they exit.
func podsThatStartAgain(pods []*corev1.Pod) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *corev1.Pod) bool {
		return p.Spec.RestartPolicy != corev1.RestartPolicyAlways || p.DeletionTimestamp != nil
	})
}

// futurePods returns the pods of a workload that will need their ConfigMaps and Secrets again. For a CronJob, that is the pod of the
// next run.
func futurePods(w *workload.Progress, existing []*corev1.Pod) []*corev1.Pod {
	if _, isCronJob := w.Object.(*batchv1.CronJob); isCronJob && w.State.JobTemplate != nil {
		next := &corev1.Pod{Spec: w.State.JobTemplate.Spec.Template.Spec}
		next.Namespace = w.Key.Namespace
		return []*corev1.Pod{next}
	}
	return podsThatStartAgain(existing)
}
