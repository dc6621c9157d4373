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
		Version:       versionText(),
	}
	cmd.SetFlagErrorFunc(flagError)
	cmd.CompletionOptions.DisableDefaultCmd = true // see completionCommand
	cmd.SetHelpCommand(helpCommand(cmd))
	cmd.SetUsageFunc(showUsage)
	addGroup(cmd, "Deploy Commands", applyCommand(), diffCommand(), deleteCommand(), rolloutCommand(), applicationsCommand())
	addGroup(cmd, "Inspection Commands", statusCommand(), eventsCommand(), logsCommand(), topCommand(), servicesCommand(),
		sidecarSetsCommand())
	addGroup(cmd, "Debugging Commands", execCommand(), debugCommand(), portForwardCommand())
	addGroup(cmd, "Lifecycle Commands", stopCommand(), startCommand(), restartCommand(), drainCommand(), undrainCommand())
	addGroup(cmd, "Node Commands", runCommand(), setupCommand(), checkCommand(), configCommand(), imagesCommand(), claimsCommand(),
		kubeconfigCommand())
	addGroup(cmd, "Other Commands", explainSupportCommand(), versionCommand(), completionCommand(), docsCommand())
	addRedirects(cmd, rootRedirects())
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

// rootRedirects maps the verbs of kubectl and docker that nodelet lacks to their equivalents.
func rootRedirects() map[string]string {
	const kubectl = "nodelet kubeconfig gives kubectl access"
	const edit = "change the manifest and use nodelet apply -f FILE"
	return map[string]string{
		"create":   "write a manifest and use nodelet apply -f FILE",
		"expose":   "write a Service manifest and use nodelet apply -f FILE",
		"undo":     "apply the previous manifest, or use nodelet rollout undo APP",
		"edit":     edit,
		"patch":    edit,
		"replace":  edit,
		"label":    edit,
		"annotate": edit,
		"get":      "use nodelet status [TARGET] [-o yaml], or nodelet services, claims or events; for other kinds, " + kubectl,
		"ps":       "use nodelet status for pods, nodelet status POD for containers, or nodelet top for their usage",
		"describe": "use nodelet status TARGET and nodelet events TARGET, or kubectl describe; " + kubectl,
		"scale":    "change spec.replicas in the manifest and use nodelet apply -f FILE",
		"cp":       "use nodelet exec POD -- cat FILE > COPY, or kubectl cp; " + kubectl,
		"rm":       "use nodelet delete KIND/NAME or nodelet delete -f FILE; for an image, nodelet images rm IMAGE",
	}
}

// addRedirects adds hidden commands that fail with advice on what to use instead.
func addRedirects(parent *cobra.Command, advice map[string]string) {
	for name, instead := range advice {
		err := fmt.Errorf("there is no command %q: %s", strings.TrimPrefix(parent.Name()+" "+name, "nodelet "), instead)
		parent.AddCommand(&cobra.Command{
			Use: name, Long: err.Error(), Hidden: true, DisableFlagParsing: true,
			RunE: func(*cobra.Command, []string) error { return &exitError{exitUsage, err} },
		})
	}
}

func unknownError(cmd *cobra.Command, what, given string) error {
	err := fmt.Errorf("unknown %s %q for %q, see %s --help", what, given, cmd.CommandPath(), cmd.CommandPath())
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(given); len(near) > 0 {
		begins := slices.IndexFunc(near, func(name string) bool { return strings.HasPrefix(name, given) })
		err = fmt.Errorf("%w; did you mean %s?", err, near[max(begins, 0)])
	}
	return &exitError{exitUsage, err}
}
