package main

import (
	"io"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

func TestTableLayout(t *testing.T) {
	const why = "the probe of the container has failed three times; see nodelet logs web"
	rows := []string{"NAME\tSTATUS\tIMAGE\tWHY", "web\tFailing\tshop/web:1\t" + why, "db\tRunning\tdb:1\tok", "job\tDone"}
	for width, want := range map[int]string{
		70: `
NAME   STATUS    IMAGE        WHY
web    Failing   shop/web:1   the probe of the container has failed
                              three times; see nodelet logs web
db     Running   db:1         ok
job    Done
`,
		69: `
NAME   STATUS    IMAGE
    WHY
web    Failing   shop/web:1
    the probe of the container has failed three times; see
    nodelet logs web
db     Running   db:1
    ok
job    Done
`,
		26: `
NAME   STATUS
web    Failing
    IMAGE: shop/web:1
    WHY: the probe of the
    container has failed
    three times; see
    nodelet logs web
db     Running
    IMAGE: db:1   WHY: ok
job    Done
`,
	} {
		require.Equal(t, want, "\n"+strings.Join(tableLayout{header: rows[0], width: width}.format(rows), ""), width)
	}
}

func TestListsWrapOnlyOnATerminal(t *testing.T) {
	const command = "nodelet restart deployment/web -n shop"
	text := strings.Repeat("word ", 40) + "run " + command
	now := time.Now()
	events := []corev1.Event{{Type: "Warning", Reason: "Unhealthy", Message: text}}
	pod := statusPods(now)[0]
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Message: text}}
	status := agentapi.Status{
		Started: now, ConfigProblem: text, Warnings: []string{text}, Runtime: agentapi.RuntimeState{Problem: text},
		Sources: []agentapi.SourceState{{Problems: []string{text}, Notes: []string{text}}},
	}
	for name, write := range map[string]func(io.Writer) error{
		"events": func(w io.Writer) error { return printEvents(w, events, true, false, now) },
		"watch":  func(w io.Writer) error { return printEvents(w, events, false, true, now) },
		"pod":    func(w io.Writer) error { return printPod(w, &pod, now) },
		"status": func(w io.Writer) error { return printStatus(w, status, nil, podTable{now: now}) },
		"claims": func(w io.Writer) error { return printClaims(w, agentapi.ClaimList{Warning: text}) },
		"check":  func(w io.Writer) error { return printCheck(w, []preflight.Result{{Message: text, Fix: text}}, false) },
		"services": func(w io.Writer) error {
			return printServices(w, agentapi.ServiceList{Items: []agentapi.ServiceState{{Message: text}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			var piped strings.Builder
			require.NoError(t, write(&piped))
			require.Contains(t, piped.String(), text+"\n")
			for _, width := range []uint16{60, 80, 120} {
				got := onTerminal(t, width, write)
				require.Equal(t, strings.Count(piped.String(), "word"), strings.Count(got, "word"), got)
				require.Equal(t, strings.Count(piped.String(), command), strings.Count(got, command), got)
				for line := range strings.SplitSeq(got, "\n") {
					require.LessOrEqual(t, utf8.RuneCountInString(line), int(width), got)
				}
			}
		})
	}
}

func TestStatusCountsWarningsAboutManifestsOnATerminal(t *testing.T) {
	status := agentapi.Status{
		Warnings: []string{"the state was lost"},
		Sources:  []agentapi.SourceState{{Warnings: []string{"first", "second"}}, {Warnings: []string{"third"}}},
	}
	const own, listed = "warning  the state was lost\n", "warning  first\nwarning  second\nwarning  third\n\n"
	for _, c := range []struct {
		table podTable
		want  string
	}{
		{podTable{width: 80}, own + "warning  3 warnings about manifests; see nodelet status -o wide\n\n"},
		{podTable{width: 80, wide: true}, own + listed},
		{podTable{}, own + listed},
	} {
		var out strings.Builder
		require.NoError(t, printStatus(&out, status, nil, c.table))
		require.Contains(t, out.String(), c.want)
	}
}

func helpOnTerminal(t *testing.T, width uint16, args ...string) string {
	t.Helper()
	return onTerminal(t, width, func(w io.Writer) error {
		top := root()
		top.SetOut(logging.Unwrap(w)) // the command adds its own filter
		top.SetArgs(args)
		return top.Execute()
	})
}

// requireFits allows a longer line only if it is copied from verbatim, or cannot be broken.
func requireFits(t *testing.T, text, verbatim string, width int) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if content := strings.TrimLeft(line, " -"); utf8.RuneCountInString(line) > width && !strings.Contains(verbatim, content) {
			require.Equal(t, content, wrap.Line("", "", content, 1))
		}
	}
}

func TestHelpFitsTheTerminal(t *testing.T) {
	for _, cmd := range visibleCommands(root()) {
		path := strings.Fields(cmd.CommandPath())[1:]
		for _, width := range []uint16{60, 80, 200} {
			got := helpOnTerminal(t, width, append(path, "--help")...)
			require.Contains(t, got, cmd.Example)
			requireFits(t, got, cmd.Example+"\n"+cmd.UseLine()+" [flags]", min(int(width), helpWidthMax))
		}
	}
	for _, g := range guides() {
		got := helpOnTerminal(t, 80, "help", g.Topic)
		requireFits(t, got, g.Text, 80)
		requireAllWordsPrinted(t, g.Text, got)
		require.Equal(t, helpOf(t, g.Topic), helpOnTerminal(t, 200, "help", g.Topic))
	}
}

// The package wrap has its own list of subcommands, by which it tells a command from a sentence about nodelet.
func TestWrapKnowsEveryCommand(t *testing.T) {
	for _, cmd := range visibleCommands(root())[1:] {
		require.Equal(t, cmd.CommandPath()+" web", wrap.Line("", "", cmd.CommandPath()+" web", 1))
	}
}
