package manual

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestToMarkdown(t *testing.T) {
	for given, want := range map[string]string{
		"<none> and\n[a] *.yaml":       `\<none\> and \[a\] \*.yaml`,
		"(--wait), /etc/a_b. maxPods:": "(`--wait`), `/etc/a_b`. `maxPods`:",
		"See: nodelet help pods.":      "See the [pods guide](pods.md).",
	} {
		require.Equal(t, want, ToMarkdown(given))
	}
	var r Reference
	r.Row("a|b", "c")
	require.Equal(t, "| a\\|b | c |\n", r.String())
}
