package deploy

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// exitDiffFailed distinguishes an error from a difference, as diff(1) and kubectl diff do.
const exitDiffFailed = 2

func diffCommand() *cobra.Command {
	f := applyFlags{dryRun: true, prune: true, isDiff: true}
	cmd := &cobra.Command{
		Use:   "diff -f FILE | DIR | URL | -",
		Short: "Show what apply would change",
		Long: `Show what apply --prune would change in the manifest directory, as diff -u does.
The values of Secrets are masked, and those that change are marked (before) and (after).
The exit code is 0 for no difference, 1 for a difference, and greater for an error.`,
		Example: "  sudo nodelet diff -f shop.yaml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := f.withPlan(cmd, printDiff)
			if _, hasCode := errors.AsType[*cli.ExitError](err); err != nil && !hasCode {
				return cli.WithExitCode(exitDiffFailed, err)
			}
			return err
		},
	}
	f.add(cmd)
	return cmd
}

func printDiff(cmd *cobra.Command, plan *manifests.Plan) error {
	diff := plan.Diff()
	if diff == "" {
		return nil
	}
	if _, err := fmt.Fprint(cmd.OutOrStdout(), diff); err != nil {
		return err
	}
	return cli.WithExitCode(cli.ExitFailure, errors.New("there is a difference"))
}
