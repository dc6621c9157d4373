//go:build !race

package agent

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// TestDifferencesAreDocumented checks that the workloads guide, explain-support and the scenarios agree.
func TestDifferencesAreDocumented(t *testing.T) {
	explained := map[string]string{}
	var different []string
	for _, f := range strategyFields(t) {
		key := f.Kind + " " + f.Field[strings.LastIndexByte(f.Field, '.')+1:]
		switch _, how, differs := strings.Cut(f.Reason, "unlike Kubernetes: "); {
		case f.Support == apis.SupportRejected:
			explained[key] = "rejected"
		case f.Support == apis.SupportIgnored:
			explained[key] = "ignored"
		case differs:
			explained[key], different = how, append(different, key)
		}
	}
	require.Equal(t, explained, guideTable(t))

	observed := map[string]bool{}
	for _, sc := range loadScenarios(t) {
		for _, step := range sc.Steps {
			require.NotEqual(t, step.Kubernetes, step.Nodelet, sc.Name)
			require.Equal(t, step.Nodelet == "", step.DocumentedField == "", sc.Name)
			if step.DocumentedField != "" {
				observed[sc.Kind+" "+step.DocumentedField] = true
			}
		}
	}
	require.ElementsMatch(t, different, slices.Collect(maps.Keys(observed)))
}

func TestScenariosCoverEveryStrategyField(t *testing.T) {
	manifests := map[string][]map[string]any{}
	for _, sc := range loadScenarios(t) {
		for i := range sc.Steps {
			var object map[string]any
			require.NoError(t, yaml.Unmarshal(sc.manifest(t, i, time.Time{}, false), &object))
			manifests[sc.Kind] = append(manifests[sc.Kind], object)
		}
	}
	for _, f := range strategyFields(t) {
		assert.True(t, f.Support != apis.SupportHonoured || slices.ContainsFunc(manifests[f.Kind], func(object map[string]any) bool {
			_, found, err := unstructured.NestedFieldNoCopy(object, strings.Split(f.Field, ".")...)
			return found && err == nil
		}), "no scenario sets %s.%s", f.Kind, f.Field)
	}
}

// strategyFields returns the fields of all workloads that decide which pods run and when.
func strategyFields(t *testing.T) []apis.FieldSupport {
	t.Helper()
	other := regexp.MustCompile(`^spec\.(selector\.|jobTemplate\.|volumeClaimTemplates|serviceName)`)
	var all []apis.FieldSupport
	for _, kind := range apps.Kinds() {
		fields, err := apis.Explain(kind + ".spec")
		require.NoError(t, err)
		all = append(all, slices.DeleteFunc(fields, func(f apis.FieldSupport) bool { return other.MatchString(f.Field) })...)
	}
	return all
}

// guideTable returns the column "nodelet" by kind and field. A row without a field continues the one above.
func guideTable(t *testing.T) map[string]string {
	t.Helper()
	guide, err := os.ReadFile("../../docs/differences.md")
	require.NoError(t, err)
	_, table, found := strings.Cut(string(guide), "| field | Kubernetes | nodelet |\n|---|---|---|\n")
	require.True(t, found)
	table, _, _ = strings.Cut(table, "\n\n")
	out, key := map[string]string{}, ""
	for line := range strings.Lines(table) {
		cells := strings.Split(line, "|")
		require.Len(t, cells, 5, line)
		words, text := strings.Fields(cells[1]), strings.TrimSpace(cells[3])
		if len(words) == 0 {
			out[key] += "; " + text
			continue
		}
		for _, field := range words[1:] {
			key = words[0] + " " + strings.Trim(field, "`,")
			out[key] = text
		}
	}
	return out
}
