package plan_test

import (
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestComputeScenarios checks Compute against the datadriven test files in testdata. "pod" starts a scenario; see
// fixture.command for the other directives. Run it with -rewrite to update the expected output, and review the diff.
func TestComputeScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		t.Helper()
		var w *fixture
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			t.Helper()
			if d.Cmd == "pod" {
				w = newFixture(parsePod(t, d.Input))
				return ""
			}
			return w.command(t, d)
		})
	})
}
