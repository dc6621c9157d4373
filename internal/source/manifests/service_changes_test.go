package manifests

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// pair returns a Deployment and a Service, whose pods have a version label and a label that all pairs share.
func pair(namespace, name, version, selected string, targetPort int) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: %[1]s, name: %[2]s}
spec:
  selector: {matchLabels: {app: %[2]s}}
  template:
    metadata: {labels: {chart: shop, app: %[2]s, version: %[3]s}}
    spec: {containers: [{name: c, image: "web:%[3]s"}]}
---
apiVersion: v1
kind: Service
metadata: {namespace: %[1]s, name: %[2]s}
spec: {selector: {chart: shop, app: %[2]s, %[4]s}, ports: [{port: 80, targetPort: %[5]d}]}
`, namespace, name, version, selected, targetPort)
}

func planUpdate(t *testing.T, before, after string) *Plan {
	t.Helper()
	path := t.TempDir()
	require.NoError(t, planApply(t, path, map[string]string{"shop.yaml": before}).Commit(t.Context()))
	return planApply(t, path, map[string]string{"shop.yaml": after})
}

func TestServiceChangeNamesOnlyTheWorkloadThatItCutsOff(t *testing.T) {
	plan := planUpdate(t,
		pair("a", "port", "v1", "", 80)+pair("b", "port", "v1", "", 80)+
			pair("a", "label", "v1", "version: v1", 80)+pair("a", "same", "v1", "", 80),
		pair("a", "port", "v2", "", 81)+pair("b", "port", "v2", "", 80)+
			pair("a", "label", "v2", "version: v2", 80)+pair("a", "same", "v1", "", 81))
	require.Len(t, plan.Notes, 2)
	require.Contains(t, plan.Notes[0], "a/service/port: targetPort changes to 81 together with the template of a/deployment/port,")
	require.Contains(t, plan.Notes[1], "a/service/label: the selector changes together with the template of a/deployment/label,")
}

// Allocations measure the work, because every comparison allocates.
func TestServiceChangesTakeLinearWork(t *testing.T) {
	allocations := func(pairs int) float64 {
		var before, after strings.Builder
		for i := range pairs {
			before.WriteString(pair("a", fmt.Sprint("web", i), "v1", "", 80))
			after.WriteString(pair("a", fmt.Sprint("web", i), "v2", "", 81))
		}
		plan := planUpdate(t, before.String(), after.String())
		require.Len(t, plan.Notes, pairs)
		return testing.AllocsPerRun(1, func() {
			plan.NewTemplates = newTemplates(plan.Installed, plan.Inputs)
			plan.noteServiceChanges()
		})
	}
	require.Less(t, allocations(100), 12*allocations(10))
}
