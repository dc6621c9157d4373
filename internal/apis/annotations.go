package apis

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/podspec"
	"nodelet.dev/nodelet/internal/apis/support"
	"nodelet.dev/nodelet/internal/pod"
)

// ignoredAnnotations reports the annotations that are misplaced, misspelled, or otherwise have no effect. They are no errors, because
// earlier versions of nodelet accepted them.
func ignoredAnnotations(object runtime.Object) (out []support.IgnoredField) {
	warn := func(parent *field.Path, annotations map[string]string, key, why string) {
		if _, given := annotations[key]; given {
			out = append(out, podspec.IgnoredAnnotation(parent, key, why))
		}
	}
	if p, ok := object.(*corev1.Pod); ok {
		out = podspec.IgnoredAnnotations(nil, p.Annotations)
	}
	template := TemplateOf(object)
	workload, ok := object.(metav1.Object)
	for _, ignored := range []struct{ key, why string }{
		{pod.FollowTagsAnnotation, whyTagsAreNotFollowed(object)},
		{pod.IgnoreProblemsAnnotation, whyProblemsAreNotIgnored(object)},
		{pod.RollbackVolumeAnnotation, whyVolumeIsNotRolledBack(object)},
	} {
		if ok && ignored.why != "" {
			warn(nil, workload.GetAnnotations(), ignored.key, ignored.why)
		}
	}
	if ok && !helmCoversArgoHook(workload.GetAnnotations()) {
		warn(nil, workload.GetAnnotations(), argoHookAnnotation, ": the object is applied, and a Job runs, as without this annotation")
	}
	if !ok || template == nil {
		return out
	}
	path := field.NewPath(kindNamed(KindOf(object)).template)
	own := workload.GetAnnotations()
	for _, key := range podspec.WorkloadAnnotations() {
		warn(path, template.Annotations, key, " in a template; move it to the workload's own metadata")
	}
	for _, key := range podspec.PodAnnotations() {
		if _, isInTemplate := template.Annotations[key]; !isInTemplate {
			warn(nil, own, key, " on a workload; move it to "+path.Child("metadata", "annotations").String())
		}
	}
	out = slices.Concat(out, podspec.MisspelledAnnotations(nil, own), podspec.IgnoredAnnotations(path, template.Annotations))
	if value := own[pod.OnFailureAnnotation]; value != apps.OnFailureHold && value != apps.OnFailureRollback {
		warn(nil, own, pod.OnFailureAnnotation, fmt.Sprintf(": %q is neither Hold nor Rollback, so a failure may be rolled back", value))
	}
	return out
}

// whyTagsAreNotFollowed completes the warning about a [pod.FollowTagsAnnotation] that has no effect, or returns "".
func whyTagsAreNotFollowed(object runtime.Object) string {
	o, ok := object.(metav1.Object)
	if !ok {
		return ""
	}
	value, given := o.GetAnnotations()[pod.FollowTagsAnnotation]
	if !given {
		return ""
	}
	if kind := KindOf(object); kind == "Job" || kind != KindSidecarSet && TemplateOf(object) == nil {
		return " on a " + kind + ", which has no rollouts"
	}
	if _, err := apps.ParseFollowSchedule(value); err != nil {
		return fmt.Sprintf(": %q is not a cron schedule, such as \"0 3 * * *\": %v", value, err)
	}
	return ""
}

// whyVolumeIsNotRolledBack completes the warning about a [pod.RollbackVolumeAnnotation] that has no effect, or returns "".
func whyVolumeIsNotRolledBack(object runtime.Object) string {
	o, ok := object.(apps.Object)
	switch kind := KindOf(object); {
	case !ok, kind == KindSidecarSet: // a SidecarSet gets the warning about any unknown annotation
		return ""
	case !apps.SupportsRollbackVolume(kind):
		return " on a " + kind + "; it belongs on a Deployment or a StatefulSet"
	}
	if _, err := apps.RollbackVolume(o); err != nil {
		return ": " + err.Error()
	}
	return ""
}

// whyProblemsAreNotIgnored completes the warning about a [pod.IgnoreProblemsAnnotation] that has no effect, or returns "".
func whyProblemsAreNotIgnored(object runtime.Object) string {
	o, ok := object.(metav1.Object)
	if !ok || o.GetAnnotations()[pod.IgnoreProblemsAnnotation] == "" {
		return ""
	}
	kinds, unknown := apps.IgnoredProblems(o.GetAnnotations())
	_, isService := object.(*corev1.Service)
	switch kind := KindOf(object); {
	case kind == KindSidecarSet:
		return "" // it gets the warning about any unknown annotation
	case kind != KindPod && !isService && TemplateOf(object) == nil:
		return " on a " + kind + "; move it to a workload, a Pod or a Service"
	case len(unknown) > 0:
		return fmt.Sprintf(" for %.40q; the kinds are %s", unknown[0], strings.Join(apps.IgnorableProblemKinds(), ", "))
	case !isService && slices.Contains(kinds, apps.ProblemNotListening):
		return " for " + apps.ProblemNotListening + ", which is a problem of a Service; annotate the Service"
	}
	return ""
}
