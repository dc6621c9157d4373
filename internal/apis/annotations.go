package apis

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/spelling"
	"nodelet.dev/nodelet/internal/pod"
)

// AnnotationPullFallback overrides the node's imagePullFallback for a pod. It applies when the pull policy is Always
// and the registry is unreachable or, on a standalone node, refuses the image.
const AnnotationPullFallback = "nodelet.dev/pull-fallback"

// The values of AnnotationPullFallback, which are case-insensitive.
const (
	PullFallbackLocal = "local" // use the local image
	PullFallbackNever = "never" // wait for the registry
)

// PullFallback returns the pod's AnnotationPullFallback in lower case, or "" if it is unset.
func PullFallback(p *corev1.Pod) string {
	return strings.ToLower(p.Annotations[AnnotationPullFallback])
}

// validateAnnotations validates the pod annotations that nodelet interprets.
func validateAnnotations(p *corev1.Pod) field.ErrorList {
	var all field.ErrorList
	path := field.NewPath("metadata", "annotations")
	if value, given := p.Annotations[AnnotationPullFallback]; given {
		if f := PullFallback(p); f != PullFallbackLocal && f != PullFallbackNever {
			all = append(all, field.NotSupported(path.Key(AnnotationPullFallback), value, []string{PullFallbackLocal, PullFallbackNever}))
		}
	}
	for _, a := range []struct {
		name   string
		values []string
	}{
		{pod.UpdateOrderAnnotation, []string{pod.UpdateOrderSerial}},
		{pod.KeepEmptyDirsAnnotation, []string{"true", "false"}},
		{pod.LaunchPriorityAnnotation, []string{pod.LaunchOrdered}},
		{pod.StoppedAnnotation, []string{pod.StoppedTrue, pod.StoppedFalse}},
	} {
		if value, given := p.Annotations[a.name]; given && !slices.Contains(a.values, value) {
			all = append(all, field.NotSupported(path.Key(a.name), value, a.values))
		}
	}
	for _, a := range []struct {
		name  string
		check func(value string) error
	}{
		{pod.RestartAnnotation, func(value string) error { _, err := pod.ParseRestart(value); return err }},
		{pod.RestartOnChangeAnnotation, func(value string) error { _, err := pod.ParseRestartOnChange(&p.Spec, value); return err }},
		{pod.InPlaceGraceAnnotation, func(value string) error { _, err := pod.ParseInPlaceGrace(p, value); return err }},
		{pod.StandbyAnnotation, func(value string) error { _, err := pod.ParseStandby(value); return err }},
	} {
		if value, given := p.Annotations[a.name]; given {
			if err := a.check(value); err != nil {
				all = append(all, field.Invalid(path.Key(a.name), value, err.Error()))
			}
		}
	}
	return append(all, validateEnvVars(p)...)
}

// ignoredAnnotations reports the annotations that are misplaced, misspelled, or otherwise have no effect. They are no errors, because
// earlier versions of nodelet accepted them.
func ignoredAnnotations(object runtime.Object) (out []IgnoredField) {
	warn := func(parent *field.Path, annotations map[string]string, key, why string) {
		if _, given := annotations[key]; given {
			at := parent.Child("metadata", "annotations").Key(key).String()
			out = append(out, IgnoredField{at, ReasonUnknownAnnotation, at + " has no effect" + why})
		}
	}
	const reserved = ": only nodelet sets it; remove it from the manifest"
	if p, ok := object.(*corev1.Pod); ok {
		warn(nil, p.Annotations, pod.DirectivesAnnotation, reserved)
		out = append(out, misspelledAnnotations(nil, p.Annotations)...)
	}
	template := TemplateOf(object)
	workload, ok := object.(metav1.Object)
	for _, ignored := range []struct{ key, why string }{
		{apps.FollowTagsAnnotation, whyTagsAreNotFollowed(object)},
		{apps.IgnoreProblemsAnnotation, whyProblemsAreNotIgnored(object)},
		{apps.RollbackVolumeAnnotation, whyVolumeIsNotRolledBack(object)},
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
	warn(path, template.Annotations, pod.DirectivesAnnotation, reserved)
	own := workload.GetAnnotations()
	for _, key := range workloadAnnotations() {
		warn(path, template.Annotations, key, " in a template; move it to the workload's own metadata")
	}
	for _, key := range podAnnotations() {
		if _, isInTemplate := template.Annotations[key]; !isInTemplate {
			warn(nil, own, key, " on a workload; move it to "+path.Child("metadata", "annotations").String())
		}
	}
	out = slices.Concat(out, misspelledAnnotations(nil, own), misspelledAnnotations(path, template.Annotations))
	if value := own[apps.OnFailureAnnotation]; value != apps.OnFailureHold && value != apps.OnFailureRollback {
		warn(nil, own, apps.OnFailureAnnotation, fmt.Sprintf(": %q is neither Hold nor Rollback, so a failure may be rolled back", value))
	}
	return out
}

// workloadAnnotations are the annotations that a user sets on a workload itself.
func workloadAnnotations() []string {
	return []string{apps.OnFailureAnnotation, apps.FollowTagsAnnotation, apps.IgnoreProblemsAnnotation, apps.RollbackVolumeAnnotation}
}

// podAnnotations are the annotations that a user sets on a Pod or in a template.
func podAnnotations() []string {
	return []string{
		pod.RestartOnChangeAnnotation, AnnotationPullFallback, pod.UpdateOrderAnnotation, pod.KeepEmptyDirsAnnotation, pod.InPlaceGraceAnnotation,
	}
}

// misspelledAnnotations reports the keys that differ from an annotation of nodelet by one or two characters.
func misspelledAnnotations(parent *field.Path, annotations map[string]string) (out []IgnoredField) {
	const distanceMax = 2
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		for _, known := range slices.Concat(workloadAnnotations(), podAnnotations()) {
			if key != known && strings.HasPrefix(key, "nodelet") && spelling.Distance(key, known) <= distanceMax {
				at := parent.Child("metadata", "annotations").Key(key).String()
				out = append(out, IgnoredField{at, ReasonUnknownAnnotation, at + " has no effect; did you mean " + known + "?"})
			}
		}
	}
	return out
}

// whyTagsAreNotFollowed completes the warning about an [apps.FollowTagsAnnotation] that has no effect, or returns "".
func whyTagsAreNotFollowed(object runtime.Object) string {
	o, ok := object.(metav1.Object)
	if !ok {
		return ""
	}
	value, given := o.GetAnnotations()[apps.FollowTagsAnnotation]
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

// whyVolumeIsNotRolledBack completes the warning about an [apps.RollbackVolumeAnnotation] that has no effect, or returns "".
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

// whyProblemsAreNotIgnored completes the warning about an [apps.IgnoreProblemsAnnotation] that has no effect, or returns "".
func whyProblemsAreNotIgnored(object runtime.Object) string {
	o, ok := object.(metav1.Object)
	if !ok || o.GetAnnotations()[apps.IgnoreProblemsAnnotation] == "" {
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
