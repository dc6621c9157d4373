package sidecarset_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// TestWhitelist: 1.6.
func TestWhitelist(t *testing.T) {
	const no = "spec.patchPodMetadata[0].annotations["
	rules := func(text string) *corev1.ConfigMap {
		return &corev1.ConfigMap{Data: map[string]string{"SidecarSet_PatchPodMetadata_WhiteList": text}}
	}
	for name, c := range map[string]struct {
		config    *corev1.ConfigMap
		key, want string
	}{
		"no whitelist":         {nil, "a", ""},
		"another ConfigMap":    {&corev1.ConfigMap{}, "a", ""},
		"allowed":              {rules(`{"rules": [{"allowedAnnotationKeyExprs": ["^b$", "^a$"]}]}`), "a", ""},
		"a part is enough":     {rules(`{"rules": [{"allowedAnnotationKeyExprs": ["logs"]}]}`), "x.logs/y", ""},
		"not allowed":          {rules(`{"rules": [{"allowedAnnotationKeyExprs": ["^b$"]}]}`), "a", no + "a]: Forbidden: ConfigMap kruise-system/kruise-configuration does not allow it"},
		"no rules":             {rules(`{}`), "a", no + "a]: Forbidden: ConfigMap kruise-system/kruise-configuration does not allow it"},
		"for this set":         {rules(`{"rules": [{"selector": {"matchLabels": {"team": "mesh"}}, "allowedAnnotationKeyExprs": ["a"]}]}`), "a", ""},
		"for another set":      {rules(`{"rules": [{"selector": {"matchLabels": {"team": "logs"}}, "allowedAnnotationKeyExprs": ["a"]}]}`), "a", no + "a]: Forbidden: ConfigMap"},
		"either rule":          {rules(`{"rules": [{"allowedAnnotationKeyExprs": ["b"]}, {"selector": {"matchLabels": {"team": "mesh"}}, "allowedAnnotationKeyExprs": ["a"]}]}`), "a", ""},
		"no JSON":              {rules(`rules:`), "a", no + "a]: Forbidden: cannot read SidecarSet_PatchPodMetadata_WhiteList of ConfigMap kruise-system/kruise-configuration: "},
		"no pattern":           {rules(`{"rules": [{"allowedAnnotationKeyExprs": ["("]}]}`), "a", "rule 0: error parsing regexp"},
		"no selector":          {rules(`{"rules": [{"selector": {"matchExpressions": [{"key": "a", "operator": "Is"}]}}]}`), "a", "the selector of rule 0: "},
		"the agent's":          {nil, sidecarset.AnnotationHash, no + "kruise.io/sidecarset-hash]: Forbidden: the agent itself decides on this annotation"},
		"its own and allowed":  {rules(`{"rules": [{"allowedAnnotationKeyExprs": [".*"]}]}`), "version.sidecarset.kruise.io/a-1", "the agent itself decides"},
		"where a pod is from":  {nil, pod.SourceAnnotation, "the agent itself decides"},
		"what runs":            {nil, pod.StoppedAnnotation, "the agent itself decides"},
		"what may be replaced": {nil, sidecarset.AllowReplaceAnnotation, "the agent itself decides"},
		"how it is restarted":  {nil, pod.RestartOnChangeAnnotation, ""},
		"the order of starts":  {nil, pod.LaunchAnnotation, ""},
		"somebody else's":      {nil, "kubernetes.io/egress-bandwidth", ""},
		"kubectl's":            {nil, "kubectl.kubernetes.io/default-container", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := defaulted(t, "mesh", app+"containers: [{name: c, image: x}]\npatchPodMetadata: [{annotations: {\""+c.key+"\": b}}]")
			s.Labels = map[string]string{"team": "mesh"}
			got := said(sidecarset.ValidatePatches(s, c.config))
			if c.want == "" {
				require.Empty(t, got)
				return
			}
			require.Contains(t, got, c.want)
		})
	}
	require.Empty(t, sidecarset.ValidatePatches(defaulted(t, "mesh", app+"containers: [{name: c, image: x}]"), rules("rules:")), "nothing to allow")
}
