package apis

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
)

// PriorityClasses are decoded strictly and validated as by the API server.
func TestPriorityClasses(t *testing.T) {
	const head = "apiVersion: scheduling.k8s.io/v1\nkind: PriorityClass\n"
	for _, tt := range []struct {
		name, text string
		want       string // substring of the error
	}{
		{name: "plain", text: head + "metadata: {name: gold}\nvalue: 1000\n"},
		{name: "all fields", text: head + "metadata: {name: gold, labels: {a: b}}\nvalue: 1000\nglobalDefault: true\ndescription: for those who pay\npreemptionPolicy: Never\n"},
		{name: "no value is zero", text: head + "metadata: {name: none}\n"},
		{name: "negative value", text: head + "metadata: {name: least}\nvalue: -2147483648\n"},
		{name: "maximum value", text: head + "metadata: {name: most}\nvalue: 1000000000\n"},
		{name: "above the maximum", text: head + "metadata: {name: more}\nvalue: 1000000001\n", want: "value: Forbidden: maximum allowed value of a user defined priority is 1000000000"},
		{name: "overflows int32", text: head + "metadata: {name: more}\nvalue: 4000000000\n", want: `cannot decode PriorityClass "more" at line 4: value: `},
		{name: "string value", text: head + "metadata: {name: more}\nvalue: high\n", want: `cannot decode PriorityClass "more" at line 4: value: must be a whole number, got string`},
		{name: "reserved name", text: head + "metadata: {name: system-mine}\nvalue: 5\n", want: "metadata.name: Forbidden: priority class names with 'system-' prefix are reserved for system use only"},
		{name: "built-in system class", text: head + "metadata: {name: system-node-critical}\nvalue: 2000001000\n"},
		{name: "built-in system class with another value", text: head + "metadata: {name: system-node-critical}\nvalue: 5\n", want: "value of system-node-critical PriorityClass must be 2000001000"},
		{name: "unknown policy", text: head + "metadata: {name: gold}\nvalue: 1\npreemptionPolicy: Always\n", want: `preemptionPolicy: Unsupported value: "Always"`},
		{name: "unknown field", text: head + "metadata: {name: gold}\nvalue: 1\nglobaldefault: true\n", want: `globaldefault: unknown field; did you mean "globalDefault"?`},
		{name: "a bad name", text: head + "metadata: {name: Gold}\nvalue: 1\n", want: `metadata.name: Invalid value: "Gold"`},
		{name: "another version", text: "apiVersion: scheduling.k8s.io/v1beta1\nkind: PriorityClass\nmetadata: {name: gold}\nvalue: 1\n", want: `apiVersion: PriorityClass has no version "scheduling.k8s.io/v1beta1" here; use scheduling.k8s.io/v1`},
		{name: "no version", text: "kind: PriorityClass\nmetadata: {name: gold}\nvalue: 1\n", want: "apiVersion: must be set to scheduling.k8s.io/v1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var all []string
			documents, errs := decodeAll([]byte(tt.text))
			for _, e := range errs {
				all = append(all, e.Error())
			}
			for _, d := range documents {
				full := DefaultObject(d.Object)
				require.NotNil(t, full.(*schedulingv1.PriorityClass).PreemptionPolicy)
				for _, e := range ValidateObject(full) {
					all = append(all, e.Error())
				}
			}
			if tt.want == "" {
				require.Empty(t, all)
				return
			}
			require.Contains(t, strings.Join(all, "\n"), tt.want)
		})
	}
	documents, errs := decodeAll([]byte("apiVersion: scheduling.k8s.io/v1\nkind: PriorityClassList\nitems: [{metadata: {name: a}, value: 1}, {metadata: {name: b}, value: 2}]\n"))
	require.Empty(t, errs)
	require.Len(t, documents, 2)
	require.Equal(t, int32(2), documents[1].Object.(*schedulingv1.PriorityClass).Value)
	require.Equal(t, corev1.PreemptLowerPriority, *DefaultObject(documents[1].Object).(*schedulingv1.PriorityClass).PreemptionPolicy)
}
