package plan_test

import (
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestTranscripts checks Compute against the scenarios in testdata. "pod" starts a scenario; see world.command for the
// other directives. Run it with -rewrite to update the expected output, and review the diff.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		t.Helper()
		var w *world
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			t.Helper()
			if d.Cmd == "pod" {
				w = newWorld(parsePod(t, d.Input))
				return ""
			}
			return w.command(t, d)
		})
	})
}
