package apis

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/pod"
)

func TestIgnoreProblemsWarnsIfItHasNoEffect(t *testing.T) {
	meta := func(kinds string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Annotations: map[string]string{pod.IgnoreProblemsAnnotation: kinds}}
	}
	inTemplate := &appsv1.Deployment{}
	inTemplate.Spec.Template.ObjectMeta = meta("Unavailable")
	for want, o := range map[string]runtime.Object{
		`for "unavailable"; the kinds are Unavailable, `: &corev1.Pod{ObjectMeta: meta("OutOfMemory,unavailable")},
		"annotate the Service":                           &appsv1.Deployment{ObjectMeta: meta("NotListening")},
		"on a ConfigMap":                                 &corev1.ConfigMap{ObjectMeta: meta("Unavailable")},
		"in a template":                                  inTemplate,
	} {
		require.Contains(t, IgnoredFields(o)[0].Message, want)
	}
	require.Empty(t, IgnoredFields(&corev1.Service{ObjectMeta: meta("NotListening")}))
	require.Empty(t, IgnoredFields(&appsv1.Deployment{ObjectMeta: meta("Unavailable, OutOfMemory")}))
}
