package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/pod"
)

// Earlier nodelet versions accepted these manifests.
func TestRevisionAnnotationsOnlyWarn(t *testing.T) {
	const spec = "spec: {containers: [{name: c, image: app}]}"
	deployment := func(own, template string) string {
		return "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web, annotations: {" + own + "}}\n" +
			"spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}, annotations: {" + template + "}}, " + spec + "}}"
	}
	for field, manifest := range map[string]string{
		"metadata.annotations[nodelet.dev/on-failure]":         deployment("nodelet.dev/on-failure: hold", ""),
		"spec.template.metadata.annotations[nodelet.dev/pins]": deployment("", "nodelet.dev/pins: x"),
		"metadata.annotations[nodelet.dev/pins]": "apiVersion: v1\nkind: Pod\n" +
			"metadata: {name: web, annotations: {nodelet.dev/pins: x}}\n" + spec,
	} {
		t.Run(field, func(t *testing.T) {
			m := Parse("web.yaml", []byte(manifest))
			require.Len(t, m.Objects, 1)
			require.Len(t, m.Problems, 1)
			require.True(t, m.Problems[0].Warning())
			require.Contains(t, m.Problems[0].Message, "default/web: "+field)
			require.NotContains(t, m.Objects[0].GetAnnotations(), pod.DirectivesAnnotation)
			if template := apis.TemplateOf(m.Objects[0]); template != nil {
				require.NotContains(t, template.Annotations, pod.DirectivesAnnotation)
			}
		})
	}
}
