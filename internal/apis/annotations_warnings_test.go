package apis

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"

	"nodelet.dev/nodelet/internal/pod"
)

func TestMisplacedOrMisspelledAnnotationIsReported(t *testing.T) {
	messages := func(own, inTemplate string) (out []string) {
		d := &appsv1.Deployment{}
		d.Annotations, d.Spec.Template.Annotations = map[string]string{own: "true"}, map[string]string{inTemplate: "true"}
		for _, ignored := range IgnoredFields(d) {
			out = append(out, ignored.Message)
		}
		return out
	}
	require.Equal(t, []string{
		"metadata.annotations[nodelet.dev/restart-on-change] has no effect on a workload; move it to spec.template.metadata.annotations",
	}, messages(pod.RestartOnChangeAnnotation, "team"))
	require.Equal(t, []string{
		"spec.template.metadata.annotations[nodelet.dev/restart-on-changes] has no effect; did you mean nodelet.dev/restart-on-change?",
	}, messages("team", pod.RestartOnChangeAnnotation+"s"))
	require.Empty(t, messages(pod.RestartOnChangeAnnotation, pod.RestartOnChangeAnnotation), "some charts annotate both")
}
