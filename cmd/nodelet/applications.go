package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func applicationsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "applications",
		Aliases: []string{"apps"},
		Short:   "List the applications that were applied with --name",
		Long: `List the applications that were applied with --name. PREVIOUS shows whether
nodelet rollout undo has a manifest to restore. The agent need not be running.`,
		Example: `  sudo nodelet applications
  sudo nodelet applications -o json`,
		Args: noArgs,
	}
	addDirFlags(cmd)
	filter := addNamespaceFilter(cmd)
	out := addOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		readOnly := manifestFlags{dryRun: true}
		return readOnly.withDir(cmd, func(dir *manifests.Dir) error {
			all := slices.DeleteFunc(dir.Applications(), func(app manifests.Application) bool {
				return filter.Namespace != "" && !slices.Contains(app.Namespaces, filter.Namespace)
			})
			if out.structured() {
				return out.print(cmd.OutOrStdout(), map[string][]manifests.Application{"items": all})
			}
			return printApplications(cmd, all)
		})
	}
	return cmd
}

func printApplications(cmd *cobra.Command, all []manifests.Application) error {
	rows := []string{"NAME\tNAMESPACES\tOBJECTS\tUPDATED\tPREVIOUS"}
	if len(all) == 0 {
		rows = []string{"there are no applications; nodelet apply --name installs one"}
	}
	for _, app := range all {
		previous := "no"
		if app.HasPrevious {
			previous = "yes"
		}
		rows = append(rows, fmt.Sprintf("%s\t%s\t%d\t%s\t%s", printable.Line(app.Name),
			cmp.Or(strings.Join(app.Namespaces, ","), "<none>"), app.Objects, app.Updated.Format(time.DateTime), previous))
		if app.Problem != "" {
			printWarnings(cmd, []string{app.Problem})
		}
	}
	_, err := fmt.Fprint(cmd.OutOrStdout(), formatTable(rows))
	return err
}
