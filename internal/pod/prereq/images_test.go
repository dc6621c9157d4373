package prereq

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestImageOfUnusedVolumeIsNotNeeded(t *testing.T) {
	var p corev1.Pod
	require.NoError(t, yaml.UnmarshalStrict([]byte(`spec:
  volumes: [{name: used, image: {reference: "used:1"}}, {name: unused, image: {reference: "unused:1"}}]
  containers: [{name: c, image: "app:1", volumeMounts: [{name: used, mountPath: /used}]}]`), &p))
	needed := NeededImages(&p)
	require.Contains(t, needed, "used:1")
	require.NotContains(t, needed, "unused:1")
}
