package plan_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// fakeChanges is what the checks and the counters of a fixture show.
type fakeChanges struct {
	changed  map[string]bool // by container
	counters pod.Connections
}

// changeCommand runs one of these directives:
//
//	halt NAME...  requests checks of containers, whose good images are NAME:0
//	lift-halts
//	write NAME    changes a file in the volume of a container
//	connect       opens a connection; with "unanswered", the attempt gets no answer
func (w *fixture) changeCommand(t *testing.T, d *datadriven.TestData) {
	t.Helper()
	switch d.Cmd {
	case "halt", "lift-halts":
		var directives pod.Directives
		for _, arg := range d.CmdArgs {
			directives.Checks = append(directives.Checks, pod.CheckRequest{Container: arg.Key, GoodImages: []string{arg.Key + ":0"}})
		}
		w.pod = pod.WithDirectives(w.pod, directives)
	case "write":
		w.changes.changed = map[string]bool{d.CmdArgs[0].Key: true}
	case "connect":
		w.changes.counters.Opened++
		if !d.HasArg("unanswered") {
			w.changes.counters.Segments++
		}
	}
}

// addTo completes the result of an action that counts or checks.
func (f fakeChanges) addTo(r plan.Result) plan.Result {
	if r.Action.CountIn != "" {
		r.Connections = &f.counters
	}
	if r.Action.Op == plan.OpCheckData && f.changed[r.Action.Container] {
		r.Change = pod.DataChange{Kind: pod.ChangeInFile, Name: "data", File: "db"}
	}
	return r
}

func (w *fixture) answers() string {
	var lines []string
	for _, check := range pod.DirectivesOf(w.pod).Checks {
		cr := w.rec.Container(check.Container)
		lines = append(lines, check.Container+": "+map[pod.CheckResult]string{
			pod.NotChecked: "not searched", pod.NoChangeYet: "no trace yet", pod.NoChange: "no trace", pod.FoundChange: cr.Baseline.Change.String(),
		}[cr.Check])
	}
	return strings.Join(lines, "\n")
}
