package kruise_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

func TestAlphaConvertsNamespaceAndCustomVersion(t *testing.T) {
	const text = `
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: mesh, labels: {apps.kruise.io/sidecarset-custom-version: "7", a: b}}
spec:
  selector: {matchLabels: {app: web}}
  namespace: shop
  namespaceSelector: {matchLabels: {team: a}}
  containers: [{name: mesh, image: "mesh:1", podInjectPolicy: AfterAppContainer}]
`
	var a kruise.AlphaSidecarSet
	require.NoError(t, yaml.UnmarshalStrict([]byte(text), &a))
	b := a.Convert()
	require.Equal(t, "apps.kruise.io/v1beta1", b.APIVersion)
	require.Equal(t, map[string]string{"kubernetes.io/metadata.name": "shop"}, b.Spec.NamespaceSelector.MatchLabels)
	require.Equal(t, "7", b.Spec.CustomVersion)
	require.Equal(t, map[string]string{"a": "b"}, b.Labels)
	require.Equal(t, kruise.AfterApp, b.Spec.Containers[0].PodInjectPolicy)
	require.Contains(t, a.Labels, kruise.CustomVersionLabel, "the input must not be modified")

	a.Spec.Namespace, a.Labels = "", nil
	b = a.Convert()
	require.Equal(t, map[string]string{"team": "a"}, b.Spec.NamespaceSelector.MatchLabels)
	require.Empty(t, b.Spec.CustomVersion)
}
