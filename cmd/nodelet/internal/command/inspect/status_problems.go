package inspect

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// runProblems implements status --problems.
func runProblems(cmd *cobra.Command, out *cli.Output) error {
	c := cli.ClientFor(cmd)
	_, _ = c.Rollouts(cmd.Context(), true) // so that a manifest which was just written counts; the status reports an error
	st, err := c.Status(cmd.Context())
	switch {
	case err != nil:
		return err
	case st.Problem != "":
		return fmt.Errorf("the agent is not managing pods: %s", st.Problem)
	case out.Structured():
		err = out.Print(cmd.OutOrStdout(), append([]agentapi.Problem{}, st.ActiveProblems...))
	default:
		printActiveProblems(cmd.OutOrStdout(), st.ActiveProblems, time.Now())
	}
	if err == nil && len(st.ActiveProblems) > 0 {
		return fmt.Errorf("the node has %s", printable.Count(len(st.ActiveProblems), "problem"))
	}
	return err
}

// printActiveProblems prints a paragraph for each problem.
func printActiveProblems(w io.Writer, list []agentapi.Problem, now time.Time) {
	for _, p := range list {
		cli.PrintField(w, "problem", fmt.Sprintf("%s: %s, %s", printable.Line(p.Object), p.Kind, p.DescribeDuration(now)))
		for _, line := range []string{p.Cause, p.Detail, "fix: " + p.Remedy} {
			if line != "" {
				cli.PrintField(w, "", printable.Line(line))
			}
		}
	}
}

// printIgnoredProblems prints a paragraph about the selected objects whose annotation turns off some kinds of problems.
func printIgnoredProblems(w io.Writer, selected target.Objects) {
	var lines []string
	add := func(object apps.Key, kinds []string) {
		if len(kinds) > 0 {
			lines = append(lines, fmt.Sprintf("%s ignores these problems: %s\n", object, strings.Join(kinds, ", ")))
		}
	}
	addAnnotated := func(o objects.Object) {
		kinds, _ := apps.IgnoredProblems(o.GetAnnotations())
		add(objects.RefOf(o), kinds)
	}
	if selected.Service != nil {
		addAnnotated(selected.Service)
	}
	for i := range selected.Workloads {
		add(target.KeyOf(&selected.Workloads[i]), selected.Workloads[i].IgnoredProblems)
	}
	for i := range selected.Pods {
		if _, owned := apps.OwnerOf(&selected.Pods[i]); !owned && !pod.FromCluster(&selected.Pods[i]) {
			addAnnotated(&selected.Pods[i])
		}
	}
	if len(lines) > 0 {
		fmt.Fprint(w, "\n", strings.Join(lines, ""))
	}
}
