package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/internal/telemetry/logging"
)

func root() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "nodelet",
		Short: "Run Kubernetes Pods on one machine, without a control plane",
		Long:  "nodelet runs Kubernetes applications on one machine, standalone or as a node of a cluster.",
		Example: `  sudo nodelet apply -f web.yaml
  sudo nodelet status`,
		// Cobra's own check for unknown commands would not exit with exitUsage.
		Args: cobra.ArbitraryArgs,
		RunE: runGroup,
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
	cmd.SetFlagErrorFunc(flagError)
	cmd.CompletionOptions.DisableDefaultCmd = true // see completionCommand
	cmd.SetHelpCommand(helpCommand(cmd))
	cmd.SetUsageFunc(showUsage)
	cmd.SetHelpFunc(showHelp)
	addGroup(cmd, "Deploy Commands", applyCommand(), diffCommand(), deleteCommand(), rolloutCommand(), applicationsCommand(),
		createCommand())
	addGroup(cmd, "Inspection Commands", statusCommand(), eventsCommand(), logsCommand(), topCommand(), servicesCommand(),
		sidecarSetsCommand())
	addGroup(cmd, "Debugging Commands", execCommand(), debugCommand(), portForwardCommand())
	addGroup(cmd, "Lifecycle Commands", stopCommand(), startCommand(), restartCommand(), drainCommand(), undrainCommand())
	addGroup(cmd, "Node Commands", runCommand(), setupCommand(), checkCommand(), configCommand(), imagesCommand(), claimsCommand(),
		kubeconfigCommand())
	addGroup(cmd, "Other Commands", explainSupportCommand(), versionCommand(), completionCommand(), docsCommand())
	addRedirects(cmd)
	cmd.SetHelpCommandGroupID("Other Commands")
	disableFileCompletion(cmd)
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

// runGroup runs a command that only groups subcommands.
func runGroup(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return unknownError(cmd, "command", args[0])
	}
	return cmd.Help()
}

// noArgs rejects all positional arguments.
func noArgs(cmd *cobra.Command, args []string) error { return maxArgs(0)(cmd, args) }

// maxArgs rejects more than n positional arguments.
func maxArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return unknownError(cmd, "argument", args[n])
		}
		return nil
	}
}

func unknownError(cmd *cobra.Command, what, given string) error {
	if instead := adviceFor(cmd, anyArgument); instead != "" {
		return &exitError{exitUsage, fmt.Errorf("unknown %s %q for %q; %s", what, given, cmd.CommandPath(), instead)}
	}
	err := fmt.Errorf("unknown %s %q for %q, see %s --help", what, given, cmd.CommandPath(), cmd.CommandPath())
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(given); len(near) > 0 {
		begins := slices.IndexFunc(near, func(name string) bool { return strings.HasPrefix(name, given) })
		err = fmt.Errorf("%w; did you mean %s?", err, near[max(begins, 0)])
	}
	return &exitError{exitUsage, err}
}
