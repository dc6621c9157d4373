package agent

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Stored objects substitute for a manifest that is invalid at startup (INV-25), except for SidecarSets that were stored
// without validation.
func TestLastGoodObjects(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		mesh := decodeSet(s, "apiVersion: apps.kruise.io/v1beta1\nkind: SidecarSet\nmetadata: {name: mesh}\nspec: {selector: {matchLabels: {a: b}}, containers: [{name: c, image: i}]}")
		mesh.Annotations = map[string]string{pod.SourceAnnotation: "file", pod.OriginAnnotation: "/m/mesh.yaml"}
		older, broken := mesh.DeepCopy(), mesh.DeepCopy()
		older.Name, older.APIVersion = "older", kruise.V1Alpha1
		broken.Name, broken.Spec.Selector = "broken", &metav1.LabelSelector{}
		meta := metav1.ObjectMeta{Namespace: "shop", Name: "web", Annotations: map[string]string{pod.SourceAnnotation: "file", pod.OriginAnnotation: "/m/web.yaml"}}
		configMap, password, data := &corev1.ConfigMap{ObjectMeta: meta}, &corev1.Secret{ObjectMeta: meta}, &corev1.PersistentVolumeClaim{ObjectMeta: meta}
		s.sendSet(objects.Set{
			Source: "file", SidecarSets: []*kruise.SidecarSet{broken, mesh, older},
			Objects: []objects.Object{configMap, password, data},
		})
		s.restart()
		require.Equal(s, map[string]map[string][]objects.Object{
			"file": {"/m/mesh.yaml": {mesh}, "/m/web.yaml": {configMap, password, data}},
		}, checkpoint.Open(s.a.store, objects.NewCache()).LastGood(nil))
	})
}
