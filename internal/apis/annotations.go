package apis

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/pod"
)

// AnnotationPullFallback says what a pod does when its pull policy is Always and
// the registry cannot be reached: PullFallbackLocal or PullFallbackNever. Without
// it the configuration of the node says so.
const AnnotationPullFallback = "nodelet.dev/pull-fallback"

// The values of AnnotationPullFallback; capitals do not matter.
const (
	PullFallbackLocal = "local" // it starts from the copy that is on the machine
	PullFallbackNever = "never" // it waits
)

// PullFallback returns what the annotation of a pod says, empty for nothing.
func PullFallback(p *corev1.Pod) string {
	return strings.ToLower(p.Annotations[AnnotationPullFallback])
}

// validateAnnotations checks the annotations by which a pod asks something of nodelet.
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
		{pod.SwapOrderAnnotation, []string{pod.SwapSerial}},
		{pod.KeepEmptyDirsAnnotation, []string{"true", "false"}},
		{pod.LaunchAnnotation, []string{pod.LaunchOrdered}},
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
	return append(all, validateVariables(p)...)
}
