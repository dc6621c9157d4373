package apis

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlacementRows: what a pod may say of where it is to
// run that decides nothing here, and what it is refused for: no such thing is passed
// over in silence.
func TestPlacementRows(t *testing.T) {
	const placed = " has no effect: the pod is on this node because its manifest is"
	for _, tt := range []struct {
		name, spec string
		refused    string // fields
		note       string
	}{
		{name: "nothing"},
		{name: "a node by name", spec: "nodeName: other", note: "spec.nodeName" + placed},
		{name: "labels of the node", spec: "nodeSelector: {kubernetes.io/os: linux}"},
		{name: "this system", spec: "os: {name: linux}"},
		{name: "another system", spec: "os: {name: windows}", refused: "spec.os"},
		{name: "taints that it bears", spec: "tolerations: [{operator: Exists, effect: NoExecute}]", note: "spec.tolerations has no effect: a single node has no taints"},
		{name: "an extended resource", spec: "containers: [{name: a, image: b, resources: {limits: {example.com/gpu: 1}}}]"},
		{name: "huge pages", spec: "containers: [{name: a, image: b, resources: {limits: {hugepages-2Mi: 4Mi, memory: 1Gi}}}]\nvolumes: [{name: v, emptyDir: {medium: HugePages}}]"},
		{name: "the usual scheduler", spec: "schedulerName: default-scheduler"},
		{name: "another scheduler", spec: "schedulerName: mine", note: "spec.schedulerName" + placed},
		{name: "spread over nodes", spec: "topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]", note: "spec.topologySpreadConstraints" + placed},
		{name: "neighbours", spec: "affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}", note: "spec.affinity.podAffinity has no effect: a single node has no other place for a pod"},
		{name: "a gate that somebody is to lift", spec: "schedulingGates: [{name: a}]", refused: "spec.schedulingGates"},
		{name: "overhead of its own", spec: "overhead: {cpu: 1}", refused: "spec.overhead"},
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
