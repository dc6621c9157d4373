package deploy

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func rolloutHistoryCommand() *cobra.Command {
	var o target.Options
	cmd := &cobra.Command{
		Use:   "history [APPLICATION | KIND/NAME]",
		Short: "List the last 20 releases of an application, or of each",
		Long: `List the last 20 releases of an application, with what they changed and their outcome.
An application is named like its file, without the extension; that of the agent's URL is "url".
KIND/NAME selects the application that has this workload.
The last line of an application names the releases that rollout undo --to-revision can restore.`,
		Example: `  nodelet rollout history shop
  nodelet rollout history deploy/web -o json`,
		Args: cli.TargetArgs(0),
	}
	cli.AddRunDir(cmd)
	cmd.Flags().StringVarP(&o.Namespace, "namespace", "n", "", "namespace of KIND/NAME (default: default)")
	out := cli.AddOutput(cmd)
	cli.CompleteFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := target.Parse(args, o)
		if err != nil {
			return cli.UsageError(cmd, "%v", err)
		}
		list, err := historiesOf(cmd, q)
		if err != nil {
			return err
		}
		addRestorable(cmd, list.Items)
		if out.Structured() {
			return out.Print(cmd.OutOrStdout(), list)
		}
		return cli.PrintTable(cmd.OutOrStdout(), historyRows(list.Items))
	}
	return cmd
}

// historiesOf returns the histories that a query selects.
func historiesOf(cmd *cobra.Command, q target.Query) (agentapi.HistoryList, error) {
	c, name := cli.ClientFor(cmd), q.Name
	list, err := c.Releases(cmd.Context())
	list.Items = append([]apps.History{}, list.Items...)
	if err != nil || q.Kind == "" {
		return list, err
	}
	if !q.KindOmitted {
		rollouts, err := c.Rollouts(cmd.Context(), false)
		if err != nil {
			return list, err
		}
		i := slices.IndexFunc(rollouts.Items, func(r agentapi.Rollout) bool {
			return manifests.NewRef(r.Kind, r.Namespace, r.Name) == manifests.NewRef(q.Kind, q.Namespace, q.Name)
		})
		if i < 0 {
			return list, fmt.Errorf("%s not found", q)
		}
		name = apps.ApplicationOf(rollouts.Items[i].Origin)
	}
	if list.Items = slices.DeleteFunc(list.Items, func(h apps.History) bool { return h.Name != name }); len(list.Items) == 0 {
		return list, fmt.Errorf("application %q not found; nodelet rollout history lists all", name)
	}
	return list, nil
}

// addRestorable fills in the releases to which an undo can return. It then clears the digests, because the output may be shared, and
// a digest would confirm a guessed Secret.
func addRestorable(cmd *cobra.Command, all []apps.History) {
	for i := range all {
		h := &all[i]
		var err error
		if h.Restorable, err = manifests.Restorable(h); err != nil {
			cli.PrintWarnings(cmd, cli.WithSudoHint(err, os.Geteuid()).Error())
		}
		for j := range h.Releases {
			h.Releases[j].ManifestDigest = ""
		}
	}
}

// historyRows returns a row for each release, and further rows for its details.
func historyRows(all []apps.History) []string {
	if len(all) == 0 {
		return []string{"there are no releases"}
	}
	rows := []string{"APPLICATION\tRELEASE\tTIME\tOUTCOME\tDETAILS"}
	for _, h := range all {
		name := printable.Line(h.Name)
		for _, r := range h.Releases {
			cells := fmt.Sprintf("%s\t%d\t%s\t%s\t", name, r.Number, r.Time.Local().Format(time.DateTime), r.Result)
			for _, detail := range releaseDetails(r) {
				rows, cells = append(rows, cells+printable.Line(detail)), "\t\t\t\t"
			}
		}
		for _, object := range h.Kept {
			rows = append(rows, "\t\t\t\tkept "+printable.Line(object))
		}
		for _, hook := range h.IgnoredHooks {
			rows = append(rows, "\t\t\t\tignored the new or changed install hook "+printable.Line(hook))
		}
		if !h.RemovedAt.IsZero() {
			rows = append(rows, fmt.Sprintf("%s\t-\t%s\tRemoved\t", name, h.RemovedAt.Local().Format(time.DateTime)))
		}
		if len(h.Restorable) > 0 {
			rows = append(rows, "\t\t\t\trollout undo --to-revision can restore "+manifests.FormatReleases(h.Restorable))
		}
	}
	return rows
}

func releaseDetails(r apps.Release) (details []string) {
	add := func(label string, names []string) {
		if len(names) > 0 {
			details = append(details, label+" "+strings.Join(names, ", "))
		}
	}
	if from := r.Label(); from != "" {
		details = append(details, from)
	}
	add("image", r.Images)
	add("changed", r.Changed)
	add("added", r.Added)
	add("removed", r.Removed)
	add("skipped the hooks", r.SkippedHooks)
	if r.Cause != "" {
		details = append(details, r.Cause)
	}
	return details
}
