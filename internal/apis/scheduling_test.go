package apis

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Unsupported scheduling fields are reported as ignored or rejected, never dropped silently.
func TestPlacementRows(t *testing.T) {
	const placed = " has no effect: local pods are not scheduled"
	for _, tt := range []struct {
		name, spec string
		refused    string // fields
		note       string
	}{
		{name: "nothing"},
		{name: "nodeName", spec: "nodeName: other", note: "spec.nodeName" + placed},
		{name: "node labels", spec: "nodeSelector: {kubernetes.io/os: linux}"},
		{name: "linux", spec: "os: {name: linux}"},
		{name: "another OS", spec: "os: {name: windows}", refused: "spec.os"},
		{name: "tolerations", spec: "tolerations: [{operator: Exists, effect: NoExecute}]", note: "spec.tolerations has no effect: a single node has no taints"},
		{name: "an extended resource", spec: "containers: [{name: a, image: b, resources: {limits: {example.com/gpu: 1}}}]"},
		{name: "huge pages", spec: "containers: [{name: a, image: b, resources: {limits: {hugepages-2Mi: 4Mi, memory: 1Gi}}}]\nvolumes: [{name: v, emptyDir: {medium: HugePages}}]"},
		{name: "default scheduler", spec: "schedulerName: default-scheduler"},
		{name: "another scheduler", spec: "schedulerName: mine", note: "spec.schedulerName" + placed},
		{name: "spread over nodes", spec: "topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]", note: "spec.topologySpreadConstraints" + placed},
		{name: "neighbours", spec: "affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}", note: "spec.affinity.podAffinity has no effect: there is only one node"},
		{name: "scheduling gate", spec: "schedulingGates: [{name: a}]", refused: "spec.schedulingGates"},
		{name: "explicit overhead", spec: "overhead: {cpu: 1}", refused: "spec.overhead"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if !strings.HasPrefix(tt.spec, "containers") {
				tt.spec += "\ncontainers: [{name: a, image: b}]"
			}
			p := Default(decodePod(t, "apiVersion: v1\nkind: Pod\nmetadata: {name: p}\nspec:\n"+indent(tt.spec)))
			var refused []string
			for _, e := range Unsupported(p) {
				refused = append(refused, e.Field)
			}
			require.Equal(t, tt.refused, strings.Join(refused, " "))
			require.Equal(t, tt.note, strings.Join(WithoutEffect(p), " "))
		})
	}
}
