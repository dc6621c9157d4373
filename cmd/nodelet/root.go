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
		// Cobra's own check of names would not say that the usage is at fault.
		Args: cobra.ArbitraryArgs,
		RunE: onlyHelp,
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			// A log is shown as it is, like by kubectl, and a check has colours of its own.
			if cmd.Name() != "logs" && cmd.Name() != "check" {
				cmd.SetOut(logging.Printable(cmd.OutOrStdout()))
				cmd.SetErr(logging.Printable(cmd.ErrOrStderr()))
			}
		},
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       versionText(),
	}
	cmd.SetFlagErrorFunc(flagError)
	cmd.CompletionOptions.DisableDefaultCmd = true // ours fits a screen
	cmd.SetHelpCommand(helpCommand(cmd))
	cmd.SetUsageFunc(showUsage)
	addGroup(cmd, "Deploy Commands", applyCommand(), diffCommand(), deleteCommand(), rolloutCommand())
	addGroup(cmd, "Inspection Commands", statusCommand(), eventsCommand(), logsCommand(), servicesCommand(), sidecarSetsCommand())
	addGroup(cmd, "Lifecycle Commands", stopCommand(), startCommand(), restartCommand(), drainCommand(), undrainCommand())
	addGroup(cmd, "Node Commands", runCommand(), setupCommand(), checkCommand(), configCommand(), imagesCommand(), claimsCommand(),
		kubeconfigCommand())
	addGroup(cmd, "Other Commands", explainSupportCommand(), versionCommand(), completionCommand(), docsCommand())
	cmd.SetHelpCommandGroupID("Other Commands")
	noFiles(cmd)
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

// onlyHelp runs a command that only groups subcommands.
func onlyHelp(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return unknown(cmd, "command", args[0])
	}
	return cmd.Help()
}

// noArgs refuses arguments that a command does not have.
func noArgs(cmd *cobra.Command, args []string) error { return atMost(0)(cmd, args) }

// atMost refuses more arguments than a command has.
func atMost(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return unknown(cmd, "argument", args[n])
		}
		return nil
	}
}

// podAnd asks for a pod, and allows some more arguments.
func podAnd(more int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return &exitError{exitUsage, fmt.Errorf("which pod? see %s --help", cmd.CommandPath())}
		}
		return atMost(1+more)(cmd, args)
	}
}

func unknown(cmd *cobra.Command, what, given string) error {
	err := fmt.Errorf("unknown %s %q for %q, see %s --help", what, given, cmd.CommandPath(), cmd.CommandPath())
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(given); len(near) > 0 {
		begins := slices.IndexFunc(near, func(name string) bool { return strings.HasPrefix(name, given) })
		err = fmt.Errorf("%w; did you mean %s?", err, near[max(begins, 0)])
	}
	return &exitError{exitUsage, err}
}
