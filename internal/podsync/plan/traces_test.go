package plan_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// fakeTraces is what the searches and the counters of a fixture show.
type fakeTraces struct {
	changed  map[string]bool // by container
	counters pod.Connections
}

// traceCommand runs one of these directives:
//
//	halt NAME...  halts containers, whose good images are NAME:0
//	lift-halts
//	write NAME    changes a file in the volume of a container
//	connect       opens a connection; with "unanswered", the attempt gets no answer
func (w *fixture) traceCommand(t *testing.T, d *datadriven.TestData) {
	t.Helper()
	switch d.Cmd {
	case "halt", "lift-halts":
		var directives pod.Directives
		for _, arg := range d.CmdArgs {
			directives.Halts = append(directives.Halts, pod.Halt{Container: arg.Key, GoodImages: []string{arg.Key + ":0"}})
		}
		w.pod = pod.WithDirectives(w.pod, directives)
	case "write":
		w.traces.changed = map[string]bool{d.CmdArgs[0].Key: true}
	case "connect":
		w.traces.counters.Opened++
		if !d.HasArg("unanswered") {
			w.traces.counters.Segments++
		}
	}
}

// addTo completes the result of an action that counts or searches.
func (f fakeTraces) addTo(r plan.Result) plan.Result {
	if r.Action.CountIn != "" {
		r.Connections = &f.counters
	}
	if r.Action.Op == plan.OpSearchForTrace && f.changed[r.Action.Container] {
		r.Trace = pod.Trace{Kind: pod.TraceChangedFile, Name: "data", File: "db"}
	}
	return r
}

func (w *fixture) answers() string {
	var lines []string
	for _, halt := range pod.DirectivesOf(w.pod).Halts {
		cr := w.rec.Container(halt.Container)
		lines = append(lines, halt.Container+": "+map[pod.SearchResult]string{
			pod.NotSearched: "not searched", pod.NoTraceYet: "no trace yet", pod.NoTrace: "no trace", pod.FoundTrace: cr.Watch.Trace.String(),
		}[cr.Search])
	}
	return strings.Join(lines, "\n")
}
