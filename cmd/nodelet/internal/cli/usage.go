package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// UsageError returns an error with [ExitUsage] that refers to the command's help.
func UsageError(cmd *cobra.Command, format string, args ...any) error {
	return WithExitCode(ExitUsage, fmt.Errorf("%s; see %s --help", fmt.Sprintf(format, args...), cmd.CommandPath()))
}

// UnknownError returns the usage error for a word that a command does not know, with advice or a similar subcommand.
func UnknownError(cmd *cobra.Command, what, given string) error {
	if instead := adviceFor(cmd, AnyArgument); instead != "" {
		return WithExitCode(ExitUsage, fmt.Errorf("unknown %s %q for %q; %s", what, given, cmd.CommandPath(), instead))
	}
	err := fmt.Errorf("unknown %s %q for %q, see %s --help", what, given, cmd.CommandPath(), cmd.CommandPath())
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(given); len(near) > 0 {
		begins := slices.IndexFunc(near, func(name string) bool { return strings.HasPrefix(name, given) })
		err = fmt.Errorf("%w; did you mean %s?", err, near[max(begins, 0)])
	}
	return WithExitCode(ExitUsage, err)
}

// FlagError turns a flag parsing error into a usage error, and suggests a similar flag for an unknown one.
func FlagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return UnknownError(cmd, "command", args[0]) // the real mistake is the unknown subcommand
	}
	if missing, ok := errors.AsType[*pflag.NotExistError](err); ok {
		name := missing.GetSpecifiedName()
		if advice := adviceFor(cmd, "--"+name); advice != "" {
			return WithExitCode(ExitUsage, fmt.Errorf("%w; %s", err, advice))
		}
		if near := nearestFlag(cmd, name); near != "" && missing.GetSpecifiedShortnames() == "" {
			err = fmt.Errorf("%w (did you mean --%s?)", err, near)
		}
	}
	return WithExitCode(ExitUsage, fmt.Errorf("%w; see %s --help", err, cmd.CommandPath()))
}

// nearestFlag returns the flag most similar to a name, or "". Cobra only suggests commands, so each flag is wrapped in
// one.
func nearestFlag(cmd *cobra.Command, given string) string {
	names := &cobra.Command{Use: "flags"}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
		}
	})
	for distance := range min(3, max(1, len(given)/2)) { // any short name is three edits from --help
		names.SuggestionsMinimumDistance = distance + 1
		if near := names.SuggestionsFor(given); len(near) > 0 {
			return near[0]
		}
	}
	return ""
}

// RunGroup runs a command that only groups subcommands.
func RunGroup(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return UnknownError(cmd, "command", args[0])
	}
	return cmd.Help()
}

// NoArgs rejects all positional arguments.
func NoArgs(cmd *cobra.Command, args []string) error { return MaxArgs(0)(cmd, args) }

// MaxArgs rejects more than n positional arguments.
func MaxArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return UnknownError(cmd, "argument", args[n])
		}
		return nil
	}
}

// RequireArgs requires at least one argument.
func RequireArgs(what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return WithExitCode(ExitUsage, fmt.Errorf("%s needs %s, see %s --help", cmd.CommandPath(), what, cmd.CommandPath()))
		}
		return nil
	}
}

// SplitAtDash separates a command's own arguments from those after "--".
func SplitAtDash(cmd *cobra.Command, args []string) (before, after []string) {
	if at := cmd.ArgsLenAtDash(); at >= 0 {
		return args[:at], args[at:]
	}
	return args, nil
}

// AnyArgument stands for every argument or subcommand that a command does not have.
const AnyArgument = "*"

// adviceAnnotation begins the keys of the annotations that SetAdvice writes.
const adviceAnnotation = "advice "

// SetAdvice sets what a usage error recommends in place of an unknown flag, given with two dashes, or of [AnyArgument].
func SetAdvice(cmd *cobra.Command, word, instead string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[adviceAnnotation+word] = instead
}

func adviceFor(cmd *cobra.Command, word string) string { return cmd.Annotations[adviceAnnotation+word] }
