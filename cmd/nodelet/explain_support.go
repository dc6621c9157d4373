package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis"
)

func explainSupportCommand() *cobra.Command {
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "explain-support [KIND[.FIELD...]]",
		Short: "Show which manifest fields nodelet supports",
		Long: `Show which manifest fields nodelet supports, for all kinds, one kind or one field and its children.

A rejected field is an error that names its path, unless its value is listed after "passes".
A field "without meaning" is accepted and reported, but has no effect on one machine.
The list comes from the rules that validate manifests, so no agent is needed.`,
		Example: `  nodelet explain-support
  nodelet explain-support pod.spec.securityContext
  nodelet explain-support secret -o yaml`,
		Args: cli.MaxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			rows, err := apis.Explain(strings.Join(args, ""))
			if err != nil {
				return cli.WithExitCode(cli.ExitUsage, err)
			}
			if out.Structured() {
				return out.Print(cmd.OutOrStdout(), rows)
			}
			return printSupport(cmd.OutOrStdout(), rows)
		},
		ValidArgsFunction: func(_ *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return supportPaths(prefix), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		},
	}
	out = cli.AddOutput(cmd)
	return cmd
}

// printSupport prints a table with one row per field.
func printSupport(w io.Writer, rows []apis.FieldSupport) error {
	lines := []string{"FIELD\tSUPPORT\tREASON"}
	for _, row := range rows {
		reason := row.Reason
		if row.Accepts != "" {
			reason += " (passes: " + row.Accepts + ")"
		}
		line := row.Kind + "." + row.Field + "\t" + row.Support
		if reason != "" {
			line += "\t" + reason
		}
		lines = append(lines, line)
	}
	return cli.PrintTable(w, lines)
}

// supportPaths completes the next segment of a field path.
func supportPaths(prefix string) []string {
	rows, err := apis.Explain("")
	if err != nil {
		return nil // there is nothing to complete
	}
	var paths []string
	seen := map[string]bool{}
	for _, row := range rows {
		path := row.Kind + "." + strings.ReplaceAll(row.Field, "[]", "")
		if len(path) < len(prefix) || !strings.EqualFold(path[:len(prefix)], prefix) {
			continue
		}
		if step := strings.IndexByte(path[len(prefix):], '.'); step >= 0 {
			path = path[:len(prefix)+step]
		}
		if !seen[path] {
			seen[path] = true
			paths = append(paths, path)
		}
	}
	return paths
}
