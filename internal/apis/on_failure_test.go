package apis

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

func TestOnFailureIsNeverIgnoredSilently(t *testing.T) {
	o := &appsv1.Deployment{}
	o.Annotations = map[string]string{pod.OnFailureAnnotation: "hold"}
	require.Contains(t, IgnoredFields(o)[0].Message, `metadata.annotations[nodelet.dev/on-failure] has no effect: "hold" is neither`)

	o.Spec.Template.Annotations = map[string]string{pod.OnFailureAnnotation: apps.OnFailureHold}
	require.Equal(t, "spec.template.metadata.annotations[nodelet.dev/on-failure]", IgnoredFields(o)[0].Field)
}
