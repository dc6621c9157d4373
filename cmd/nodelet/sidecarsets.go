package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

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
		Args: atMost(1),
	}
	addRunDir(cmd)
	out := addOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var sets []agentapi.SidecarSetState
		if err := agentOf(cmd).get(cmd.Context(), "/sidecarsets", &sets); err != nil {
			return err
		}
		w := cmd.OutOrStdout()
		if len(args) == 0 {
			if out.machine() {
				return out.print(w, sets)
			}
			return printSidecarSets(w, sets, time.Now())
		}
		set, err := setCalled(sets, args[0])
		if err != nil {
			return err
		}
		if out.machine() {
			return out.print(w, set)
		}
		return printSidecarSet(w, set, nil, time.Now())
	}
	return cmd
}

// setCalled returns the set of a name. A kind in front of it, as kubectl has it, is
// taken off.
func setCalled(sets []agentapi.SidecarSetState, name string) (agentapi.SidecarSetState, error) {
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
		return agentapi.SidecarSetState{}, fmt.Errorf("there is no SidecarSet %q: none is in force", short)
	}
	return agentapi.SidecarSetState{}, errors.New("there is no SidecarSet \"" + short + "\" in force; there are " + strings.Join(names, ", "))
}

// printSidecarSets writes one line for each set, with OpenKruise's columns.
func printSidecarSets(w io.Writer, sets []agentapi.SidecarSetState, now time.Time) error {
	if len(sets) == 0 {
		_, err := fmt.Fprintln(w, "no SidecarSet is in force")
		return err
	}
	table := newTable(w)
	fmt.Fprintln(table, "NAME\tMATCHED\tUPDATED\tREADY\tAGE\tREVISION")
	for i := range sets {
		s := &sets[i]
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%s\t%s\n", s.Name, s.Status.MatchedPods, s.Status.UpdatedPods, s.Status.ReadyPods, age(s.Since, now),
			s.Status.LatestRevision)
	}
	return table.Flush()
}

// printSidecarSet writes a set and its pods.
func printSidecarSet(w io.Writer, s agentapi.SidecarSetState, rollouts []agentapi.Rollout, now time.Time) error {
	table := newTable(w)
	line := func(name, value string) { fmt.Fprintf(table, "%s:\t%s\n", name, value) }
	line("name", s.Name)
	line("from", s.Origin)
	line("pods", fmt.Sprintf("%d matched, %d updated, %d ready, %d both",
		s.Status.MatchedPods, s.Status.UpdatedPods, s.Status.ReadyPods, s.Status.UpdatedReadyPods))
	for _, r := range rollouts {
		line("rollout", printable.Line(progressLine(r)))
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
			version = " " + version
		}
		fmt.Fprintf(table, "%s\t%s (%d%s, %s ago)\n", name, r.Name, r.Number, version, age(r.Created, now))
	}
	if err := table.Flush(); err != nil || len(s.Pods) == 0 {
		return err
	}
	rows := []string{"", "POD\tSTATE\tREVISION\tSLOTS\tFOR\tERROR"}
	for i := range s.Pods {
		p := &s.Pods[i]
		revision := cmp.Or(p.To, "-")
		if p.From != "" {
			revision = p.From + " -> " + p.To
		}
		rows = append(rows, fmt.Sprintf("%s/%s\t%s\t%s\t%s\t%s\t%s", p.Namespace, p.Name, p.State, revision, slotsOf(p.Slots),
			age(p.Since, now), cmp.Or(printable.Line(p.Error), "-")))
	}
	return printFitted(w, rows, "nodelet sidecarsets "+s.Name+" -o yaml")
}

func paused(is bool) string {
	if is {
		return "paused"
	}
	return ""
}

// slotsOf writes which slot serves of each container that is upgraded hot.
func slotsOf(slots map[string]string) string {
	var out []string
	for _, base := range slices.Sorted(maps.Keys(slots)) {
		out = append(out, slots[base])
	}
	return cmp.Or(strings.Join(out, ", "), "-")
}
