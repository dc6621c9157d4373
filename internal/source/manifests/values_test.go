package manifests

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlanListsWhatEditedValuesRestart(t *testing.T) {
	application := func(value, image string) string {
		text := fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: edited}, data: {file: %[1]s}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: same}, data: {file: one}}
---
{apiVersion: v1, kind: Secret, metadata: {name: edited}, stringData: {file: %[1]s}}
`, value)
		for _, w := range []struct{ name, restarts, image, volume string }{
			{"restarts", "true", "web:1", "configMap: {name: edited}"},
			{"with-image", "true", image, "configMap: {name: edited}"},
			{"reloads", "false", "web:1", "configMap: {name: edited}"},
			{"other-values", "true", "web:1", "configMap: {name: same}"},
			{"certificate", "true", "web:1", "secret: {secretName: edited}"},
		} {
			text += fmt.Sprintf(`---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}, annotations: {nodelet.dev/restart-on-change: %[2]q}}, spec: {volumes: [{name: v, %[4]s}],
  containers: [{name: main, image: %[3]q, volumeMounts: [{name: v, mountPath: /v}]}]}}}}
`, w.name, w.restarts, w.image, w.volume)
		}
		return text
	}
	plan := planUpdate(t, application("one", "web:1"), application("two", "web:2"))
	require.ElementsMatch(t, []Ref{NewRef("Deployment", "default", "restarts"), NewRef("Deployment", "default", "with-image")},
		slices.Collect(maps.Keys(plan.RestartedByValues)))
}
