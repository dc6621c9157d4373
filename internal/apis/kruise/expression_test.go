package kruise_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

func TestEvaluate(t *testing.T) {
	for _, c := range []struct{ expression, variable, value, want, err string }{
		{expression: "cpu", variable: "cpu", value: "2", want: "2"},
		{expression: "cpu*50%", variable: "cpu", value: "1500m", want: "750m"},
		{expression: "50% * cpu", variable: "cpu", value: "1500m", want: "750m"},
		{expression: "cpu/3", variable: "cpu", value: "1", want: "334m"},
		{expression: "max(cpu*0.1, 100m)", variable: "cpu", value: "500m", want: "100m"},
		{expression: "min(max(cpu*0.1, 100m), 1)", variable: "cpu", value: "50", want: "1"},
		{expression: "0.5", variable: "cpu", value: "0", want: "500m"},
		{expression: "memory/2 + 64Mi", variable: "memory", value: "1Gi", want: "576Mi"},
		{expression: "1000000", variable: "memory", value: "0", want: "1000000"},
		{expression: "(memory - 100Mi) * 2", variable: "memory", value: "200Mi", want: "200Mi"},
		{expression: "2 + 3 * 4 - 6 / 2", variable: "cpu", value: "0", want: "11"},
		{expression: "-(-1)", variable: "cpu", value: "0", want: "1"},
		{expression: "max(1, 2, 3)", variable: "cpu", value: "0", want: "3"},
		{expression: "memory*100000000000000000000", variable: "memory", value: "1Gi", want: "9223372036854775807"},
		{expression: "1e3 + 2E0", variable: "cpu", value: "0", want: "1002"},
		{expression: "1e10000000", variable: "cpu", value: "0", err: `"1e10000000" is out of range`},
		{expression: "12345678901234567890E10000000", variable: "cpu", value: "0", err: "is out of range"},
		{expression: "cpu", variable: "cpu", value: "1e10000000", err: "quantity is out of range"},
		{expression: "cpu - 1", variable: "cpu", value: "500m", err: "the result is negative"},
		{expression: "cpu*cpu", variable: "cpu", value: "1", err: "cannot multiply two quantities"},
		{expression: "cpu*100m", variable: "cpu", value: "1", err: "cannot multiply two quantities"},
		{expression: "1/cpu", variable: "cpu", value: "1", err: "division by a quantity"},
		{expression: "cpu/0", variable: "cpu", value: "1", err: "division by zero"},
		{expression: "memory", variable: "cpu", value: "1", err: `"memory" is neither a number nor a quantity nor the variable cpu`},
		{expression: "", variable: "cpu", value: "1", err: "unexpected end of expression"},
		{expression: "cpu 2", variable: "cpu", value: "1", err: `unexpected "2"`},
		{expression: "(cpu", variable: "cpu", value: "1", err: `expected ")" before ""`},
		{expression: "max cpu", variable: "cpu", value: "1", err: `expected "("`},
		{expression: "1..2", variable: "cpu", value: "1", err: `"1..2" is not a number`},
		{expression: "cpu ^ 2", variable: "cpu", value: "1", err: `unexpected "^ 2"`},
		{expression: strings.Repeat("(", 40) + "1" + strings.Repeat(")", 40), variable: "cpu", value: "1", err: "expression is nested too deeply"},
		{expression: strings.Repeat("-", 40) + "1", variable: "cpu", value: "1", err: "expression is nested too deeply"},
		{expression: strings.Repeat("1+", 300) + "1", variable: "cpu", value: "1", err: "expression is longer than 512 bytes"},
	} {
		got, err := kruise.Evaluate(c.expression, c.variable, resource.MustParse(c.value))
		if c.err != "" {
			require.ErrorContains(t, err, c.err, c.expression)
			continue
		}
		require.NoError(t, err, c.expression)
		want := resource.MustParse(c.want)
		require.Zero(t, want.Cmp(got), "%s is %s", c.expression, got.String())
	}
}

// Any expression yields a non-negative result or an error.
func FuzzEvaluate(f *testing.F) {
	for _, seed := range []string{"cpu*50%", "max(cpu, 1) - min(2, 3m)", "((1))", "1e9", "1e10000000", "9Ei*9", "--1", "%", "1%%", ".", "cpu/3/3"} {
		f.Add(seed, "1500m")
	}
	f.Fuzz(func(t *testing.T, expression, value string) {
		if len(value) > 12 {
			return // ParseQuantity can be very slow on long input
		}
		q, err := resource.ParseQuantity(value)
		if err != nil {
			return
		}
		got, err := kruise.Evaluate(expression, "cpu", q)
		if err == nil {
			require.GreaterOrEqual(t, got.Sign(), 0)
		}
	})
}
