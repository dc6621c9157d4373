package values_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// onlyKeyA has a ConfigMap with the key a under every name but "gone".
type onlyKeyA struct{ values.Objects }

func (onlyKeyA) ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool) {
	if key.Name == "gone" {
		return nil, false
	}
	return &corev1.ConfigMap{Data: map[string]string{"a": "1"}}, true
}

// A volume keeps its files when a key disappears, so a restart must not prove the new values.
func TestIncompleteValuesAreNotRecorded(t *testing.T) {
	for _, c := range []struct {
		name, item, subPath  string
		optional, incomplete bool
	}{
		{name: "conf", item: "a"},
		{name: "conf", subPath: "a"},
		{name: "conf", item: "b", optional: true},
		{name: "conf", item: "b", incomplete: true},
		{name: "conf", subPath: "b", incomplete: true},
		{name: "gone", incomplete: true},
	} {
		source := &corev1.ConfigMapVolumeSource{Name: c.name, Optional: &c.optional}
		if c.item != "" {
			source.Items = []corev1.KeyToPath{{Key: c.item, Path: "file"}}
		}
		inputs := values.OfPod(&corev1.Pod{Spec: corev1.PodSpec{
			Volumes:    []corev1.Volume{{Name: "v", ConfigMap: source}},
			Containers: []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "v", SubPath: c.subPath}}}},
		}}, onlyKeyA{}, nil)
		require.Equal(t, c.incomplete, inputs.Incomplete, "%+v", c)
		require.Equal(t, c.incomplete, inputs.Annotation() == "", "%+v", c)
	}
}
