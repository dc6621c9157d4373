package main

import (
	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/command/debugging"
	"nodelet.dev/nodelet/cmd/nodelet/internal/command/deploy"
	"nodelet.dev/nodelet/cmd/nodelet/internal/command/inspect"
	"nodelet.dev/nodelet/cmd/nodelet/internal/command/lifecycle"
	"nodelet.dev/nodelet/cmd/nodelet/internal/command/node"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

func root() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "nodelet",
		Short: "Run Kubernetes Pods on one machine, without a control plane",
		Long:  "nodelet runs Kubernetes applications on one machine, standalone or as a node of a cluster.",
		Example: `  sudo nodelet apply -f web.yaml
  sudo nodelet status`,
		// Cobra's own check for unknown commands would not exit with cli.ExitUsage.
		Args: cobra.ArbitraryArgs,
		RunE: cli.RunGroup,
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			// Control characters are escaped, except by logs, which prints raw output like kubectl, and check, which
			// uses colors.
			if cmd.Name() != "logs" && cmd.Name() != "check" {
				cmd.SetOut(logging.Printable(cmd.OutOrStdout()))
				cmd.SetErr(logging.Printable(cmd.ErrOrStderr()))
			}
		},
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       currentVersion().text(),
	}
	cmd.SetFlagErrorFunc(cli.FlagError)
	cmd.CompletionOptions.DisableDefaultCmd = true // see completionCommand
	cmd.SetHelpCommand(helpCommand(cmd))
	cmd.SetUsageFunc(showUsage)
	cmd.SetHelpFunc(showHelp)
	addGroup(cmd, "Deploy Commands", deploy.Commands()...)
	addGroup(cmd, "Inspection Commands", inspect.Commands()...)
	addGroup(cmd, "Debugging Commands", debugging.Commands()...)
	addGroup(cmd, "Lifecycle Commands", lifecycle.Commands()...)
	addGroup(cmd, "Node Commands", append(node.Commands(), runCommand())...)
	addGroup(cmd, "Other Commands", explainSupportCommand(), versionCommand(), completionCommand(), docsCommand())
	addAdvice(cmd)
	cmd.SetHelpCommandGroupID("Other Commands")
	cli.DisableFileCompletion(cmd)
	return cmd
}

// addGroup adds commands that the help lists under one title.
func addGroup(parent *cobra.Command, title string, commands ...*cobra.Command) {
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	parent.AddGroup(&cobra.Group{ID: title, Title: title})
	parent.AddCommand(commands...)
}
