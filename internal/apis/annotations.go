package apis

import (
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// AnnotationPullFallback overrides the node's imagePullFallback for a pod. It applies when the pull policy is Always
// and the registry is unreachable.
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
		{pod.PinsAnnotation, func(string) error { return errors.New("only nodelet sets it; remove it from the manifest") }},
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

// validateOnFailure validates the failure policy of a workload. A misspelt Hold must not allow a rollback.
func validateOnFailure(workload runtime.Object) field.ErrorList {
	o, ok := workload.(metav1.Object)
	if !ok {
		return nil
	}
	allowed := []string{apps.OnFailureHold, apps.OnFailureRollback}
	if value, given := o.GetAnnotations()[apps.OnFailureAnnotation]; given && !slices.Contains(allowed, value) {
		return field.ErrorList{field.NotSupported(field.NewPath("metadata", "annotations").Key(apps.OnFailureAnnotation), value, allowed)}
	}
	return nil
}

// misplacedOnFailure reports a failure policy in a pod template, where nodelet's other annotations belong.
func misplacedOnFailure(object runtime.Object) []IgnoredField {
	if template := TemplateOf(object); template == nil || template.Annotations[apps.OnFailureAnnotation] == "" {
		return nil
	}
	at := field.NewPath(kindNamed(KindOf(object)).template, "metadata", "annotations").Key(apps.OnFailureAnnotation).String()
	return []IgnoredField{{at, ReasonUnknownAnnotation, at + " has no effect in a template; move it to the workload's own metadata"}}
}
