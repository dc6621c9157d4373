package inspect

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/rolloutwatch"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/printable"
)

func sidecarSetsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "sidecarsets [NAME]",
		Aliases: []string{"sidecarset"},
		Short:   "List SidecarSets and the progress of their rollouts",
		Long: `List SidecarSets with their numbers of matched, updated and ready pods. With a name, show the
state, revision, active slots and error of each pod. nodelet status reports rejected SidecarSets.`,
		Example: `  nodelet sidecarsets
  nodelet sidecarsets mesh
  nodelet sidecarsets mesh -o yaml`,
		Args:              cli.MaxArgs(1),
		ValidArgsFunction: completeNameOfKind(apis.KindSidecarSet),
	}
	cli.AddRunDir(cmd)
	filter := cli.AddNamespaceFilter(cmd)
	cmd.Flag("namespace").Usage = "list only the pods of this namespace"
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		sets, err := cli.ClientFor(cmd).SidecarSets(cmd.Context())
		if err != nil {
			return err
		}
		for i := range sets {
			sets[i].Pods = slices.DeleteFunc(sets[i].Pods, func(p agentapi.SidecarPodState) bool { return filter.Excludes(p.Namespace) })
		}
		w := cmd.OutOrStdout()
		if len(args) == 0 {
			if out.Structured() {
				return out.Print(w, sets)
			}
			return printSidecarSets(w, sets, time.Now())
		}
		set, err := findSidecarSet(sets, args[0])
		if err != nil {
			return err
		}
		if out.Structured() {
			return out.Print(w, set)
		}
		return printSidecarSet(w, set, time.Now())
	}
	return cmd
}

// findSidecarSet finds a SidecarSet by NAME or KIND/NAME.
func findSidecarSet(sets []agentapi.SidecarSetState, name string) (agentapi.SidecarSetState, error) {
	_, short, found := strings.Cut(name, "/")
	if !found {
		short = name
	}
	var names []string
	for _, s := range sets {
		if s.Name == short {
			return s, nil
		}
		names = append(names, s.Name)
	}
	if len(names) == 0 {
		return agentapi.SidecarSetState{}, fmt.Errorf("SidecarSet %q not found", short)
	}
	return agentapi.SidecarSetState{}, fmt.Errorf("SidecarSet %q not found; choose one of: %s", short, strings.Join(names, ", "))
}

// printSidecarSets writes one line for each set, with OpenKruise's columns.
func printSidecarSets(w io.Writer, sets []agentapi.SidecarSetState, now time.Time) error {
	if len(sets) == 0 {
		_, err := fmt.Fprintln(w, "there are no SidecarSets")
		return err
	}
	rows := []string{"NAME\tMATCHED\tUPDATED\tREADY\tAGE\tREVISION"}
	for i := range sets {
		s := &sets[i]
		rows = append(rows, fmt.Sprintf("%s\t%d\t%d\t%d\t%s\t%s", s.Name, s.Status.MatchedPods, s.Status.UpdatedPods, s.Status.ReadyPods,
			age(s.Since, now), s.Status.LatestRevision))
	}
	err := cli.PrintTable(w, rows)
	for i := range sets {
		rolloutwatch.PrintFailure(w, sets[i].Rollout)
	}
	return err
}

// printSidecarSet writes a set and its pods.
func printSidecarSet(w io.Writer, s agentapi.SidecarSetState, now time.Time) error {
	rolloutwatch.PrintVerdictOf(w, s.Rollout, nil)
	hasBlock := rolloutwatch.ShowsVerdict(w, s.Rollout)
	var details []string
	line := func(name, value string) { details = append(details, name+":\t"+value) }
	line("name", s.Name)
	line("from", s.Origin)
	line("pods", fmt.Sprintf("%d matched, %d updated, %d ready, %d updated and ready",
		s.Status.MatchedPods, s.Status.UpdatedPods, s.Status.ReadyPods, s.Status.UpdatedReadyPods))
	if !hasBlock {
		line("rollout", printable.Line(rolloutwatch.ProgressLine(s.Rollout)))
	}
	line("updates", cmp.Or(paused(s.Paused), s.UpdateType))
	line("injection", cmp.Or(paused(s.InjectionPaused), "into new pods"))
	for i, r := range slices.Backward(s.Revisions) {
		name := ""
		if i == len(s.Revisions)-1 {
			name = "revisions:"
		}
		version := r.CustomVersion
		if version != "" {
			version = ", version " + version
		}
		details = append(details, fmt.Sprintf("%s\t%s (revision %d%s, %s ago)", name, r.Name, r.Number, version, age(r.Created, now)))
	}
	err := cli.PrintTable(w, details)
	if !hasBlock {
		rolloutwatch.PrintStoredExcerpt(w, s.Rollout.Failure)
	}
	if err != nil || len(s.Pods) == 0 {
		return err
	}
	fmt.Fprintln(w)
	rows := []string{"POD\tSTATE\tREVISION\tSLOTS\tSINCE\tERROR"}
	for i := range s.Pods {
		p := &s.Pods[i]
		revision := cmp.Or(p.To, "-")
		if p.From != "" {
			revision = p.From + " -> " + p.To
		}
		rows = append(rows, fmt.Sprintf("%s/%s\t%s\t%s\t%s\t%s\t%s", p.Namespace, p.Name, p.State, revision, servingSlots(p.Slots),
			age(p.Since, now), cmp.Or(printable.Line(p.Error), "-")))
	}
	return cli.PrintTable(w, rows)
}

func paused(is bool) string {
	if is {
		return "paused"
	}
	return ""
}

// servingSlots lists the serving hot-upgrade slot of each sidecar.
func servingSlots(slots map[string]string) string {
	var out []string
	for _, base := range slices.Sorted(maps.Keys(slots)) {
		out = append(out, slots[base])
	}
	return cmp.Or(strings.Join(out, ", "), "-")
}
