package sidecarset_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

func TestServingContainer(t *testing.T) {
	for standby, want := range map[string]string{"proxy-1": "proxy-2", "app,proxy-2": "proxy-1", "": "proxy-2"} {
		p := &corev1.Pod{}
		p.Annotations = map[string]string{sidecarset.AnnotationWorking: `{"proxy":"proxy-2"}`, pod.StandbyAnnotation: standby}
		require.Equal(t, want, sidecarset.ServingContainer(p, "proxy"), standby)
		require.Equal(t, "proxy-1", sidecarset.ServingContainer(p, "proxy-1"))
		p.Spec.Containers = []corev1.Container{{Name: "proxy"}}
		require.Equal(t, "proxy", sidecarset.ServingContainer(p, "proxy"), "the pod's own container wins")
	}
}
