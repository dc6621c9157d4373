package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const undoAdvice = "undo restores a whole application: specify one name from nodelet applications; " +
	"to revert a single workload, apply its previous manifest"

func rolloutUndoCommand() *cobra.Command {
	f := applyFlags{undo: true}
	cmd := &cobra.Command{
		Use:   "undo APP | --name APP",
		Short: "Restore the previous manifest of an application",
		Long: `Apply the manifest that an application had before apply --name last changed it.
A release that had failed or was not rolled out when it was replaced is skipped.
A second undo reverts the first. The data in volumes is not restored.
See nodelet help applying.`,
		Example: `  sudo nodelet rollout undo shop --wait
  sudo nodelet rollout undo shop --dry-run`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch named := cmd.Flags().Changed("name"); {
			case named && len(args) == 0:
				return nil
			case named || len(args) != 1 || strings.Contains(args[0], "/"):
				return usageError(cmd, undoAdvice)
			}
			return cmd.Flags().Set("name", args[0])
		},
	}
	cmd.ValidArgsFunction = completeApplications
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		kubectlFlags := []string{"n", "namespace", "l", "selector", "to-revision"}
		if unknown, is := errors.AsType[*pflag.NotExistError](err); is && slices.Contains(kubectlFlags, unknown.GetSpecifiedName()) {
			return usageError(cmd, "%s; undo takes no namespace, selector or revision", undoAdvice)
		}
		return flagError(cmd, err)
	})
	addDirFlags(cmd)
	cmd.Flags().StringVar(&f.app, "name", "", "the application `APP` to restore")
	f.addPruneAndStrict(cmd)
	f.setRunE(cmd)
	return cmd
}
