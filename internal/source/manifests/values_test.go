package manifests

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlanListsWhatEditedValuesRestart(t *testing.T) {
	application := func(value, image string) string {
		var text strings.Builder
		fmt.Fprintf(&text, `{apiVersion: v1, kind: ConfigMap, metadata: {name: edited}, data: {file: %[1]s}}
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
			fmt.Fprintf(&text, `---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}, annotations: {nodelet.dev/restart-on-change: %[2]q}}, spec: {volumes: [{name: v, %[4]s}],
  containers: [{name: main, image: %[3]q, volumeMounts: [{name: v, mountPath: /v}]}]}}}}
`, w.name, w.restarts, w.image, w.volume)
		}
		return text.String()
	}
	plan := planUpdate(t, application("one", "web:1"), application("two", "web:2"))
	require.ElementsMatch(t, []Ref{NewRef("Deployment", "default", "restarts"), NewRef("Deployment", "default", "with-image")},
		slices.Collect(maps.Keys(plan.RestartedByValues)))
}
