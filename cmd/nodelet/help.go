package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
)

const (
	// helpWidthMax is the width of help on a wide terminal, and in a pipe.
	helpWidthMax = 100
	// helpColumnMin is the narrowest column for the description of a command, a guide or a flag.
	helpColumnMin = 30
)

// helpWidthOf returns the width of help on the terminal behind w, or 0 for a file or pipe.
func helpWidthOf(w io.Writer) int { return min(cli.WidthOf(w), helpWidthMax) }

// showHelp writes the description and the usage of a command. Cobra's function collects the usage in a buffer, which has no width.
func showHelp(cmd *cobra.Command, _ []string) {
	w := cmd.OutOrStdout()
	width := helpWidthOf(w)
	for paragraph := range strings.SplitSeq(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), "\n\n") {
		if width > 0 && !strings.Contains(paragraph, "\n ") { // the source has lines of helpWidthMax; indented lines are an example
			paragraph = strings.ReplaceAll(paragraph, "\n", " ")
		}
		if paragraph != "" {
			fmt.Fprint(w, wrap.Line("", "", paragraph, width), "\n\n")
		}
	}
	fmt.Fprintln(w, usageText(cmd, width))
}

// showUsage writes the usage of a command.
func showUsage(cmd *cobra.Command) error {
	_, err := fmt.Fprintln(cmd.OutOrStderr(), usageText(cmd, helpWidthOf(cmd.OutOrStderr())))
	return err
}

// usageText avoids cobra's templates, which make the linker keep every exported method of every type (see `make lean`).
func usageText(cmd *cobra.Command, width int) string {
	var b strings.Builder
	b.WriteString("Usage:")
	if cmd.Runnable() {
		b.WriteString("\n  " + cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		b.WriteString("\n  " + cmd.CommandPath() + " [command]")
	}
	if len(cmd.Aliases) > 0 {
		b.WriteString("\n\nAliases:\n  " + cmd.NameAndAliases())
	}
	if cmd.HasExample() {
		b.WriteString("\n\nExamples:\n" + cmd.Example)
	}
	for _, group := range append([]*cobra.Group{{Title: "Available Commands"}}, cmd.Groups()...) {
		b.WriteString(commandList(cmd, group, width))
	}
	if !cmd.HasParent() {
		b.WriteString("\n\nGuides (nodelet help TOPIC):" + guideList(width))
	}
	for _, flags := range []struct {
		title string
		set   *pflag.FlagSet
	}{{"Flags", cmd.LocalFlags()}, {"Global Flags", cmd.InheritedFlags()}} {
		if flags.set.HasAvailableFlags() {
			b.WriteString("\n\n" + flags.title + ":\n" + flagList(flags.set, width))
		}
	}
	if cmd.HasAvailableSubCommands() {
		hint := fmt.Sprintf("Use %q for more information about a command.", cmd.CommandPath()+" [command] --help")
		b.WriteString("\n\n" + wrap.Line("", "", hint, width))
	}
	return b.String()
}

// helpEntry returns a name and its description. If the description would be too narrow beside the name, it begins below.
func helpEntry(name, description string, width int) string {
	if width == 0 || width-len(name) >= helpColumnMin {
		return wrap.Line(name, strings.Repeat(" ", len(name)), description, width)
	}
	const indent = "          "
	return strings.TrimRight(name, " ") + "\n" + wrap.Line(indent, indent, description, width)
}

// flagList returns the help for a set of flags. A pipe gets the lines of pflag, which scripts may read.
func flagList(flags *pflag.FlagSet, width int) string {
	if width == 0 {
		return strings.TrimRight(flags.FlagUsagesWrapped(helpWidthMax), "\n")
	}
	lines := strings.Split(strings.TrimRight(flags.FlagUsages(), "\n"), "\n")
	for i, line := range lines {
		_, description, _ := strings.Cut(strings.TrimLeft(line, " "), "  ")
		description = strings.TrimLeft(description, " ")
		lines[i] = helpEntry(strings.TrimSuffix(line, description), description, width)
	}
	return strings.Join(lines, "\n")
}

// commandList returns the help section for a group of subcommands, or "" if the group is empty.
func commandList(cmd *cobra.Command, group *cobra.Group, width int) string {
	var b strings.Builder
	title := "\n\n" + group.Title + ":"
	for _, sub := range cmd.Commands() {
		if sub.GroupID == group.ID && (sub.IsAvailableCommand() || sub.Name() == "help") { // cobra does not count help as available
			b.WriteString(title + "\n" + helpEntry(fmt.Sprintf("  %-16s  ", sub.Name()), sub.Short, width))
			title = ""
		}
	}
	return b.String()
}

// helpCommand replaces cobra's help command with one that also shows the guides.
func helpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND|TOPIC]",
		Short:   "Show help for a command, or a guide",
		Long:    "Show help for a command, or a guide. Without an argument, list them all.",
		Example: "  nodelet help run\n  nodelet help updates | less",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				if g, ok := findGuide(args[0]); ok {
					_, err := fmt.Fprint(cmd.OutOrStdout(), guideText(g, helpWidthOf(cmd.OutOrStdout())))
					return err
				}
			}
			found, rest, err := root.Find(args)
			if err != nil || len(rest) > 0 {
				return cli.UnknownError(root, "command or topic", args[len(args)-max(len(rest), 1)])
			}
			found.InitDefaultHelpFlag()
			return found.Help()
		},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			return helpTopics(root, args), cobra.ShellCompDirectiveNoFileComp
		},
	}
}

// helpTopics returns the completions for nodelet help: subcommands and guides.
func helpTopics(root *cobra.Command, args []string) []string {
	cmd, _, err := root.Find(args)
	if err != nil {
		return nil
	}
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, cobra.CompletionWithDesc(sub.Name(), sub.Short))
		}
	}
	if cmd == root {
		for _, g := range guides() {
			names = append(names, cobra.CompletionWithDesc(g.Topic, g.Title))
		}
	}
	return names
}

// completionCommand replaces cobra's four subcommands with one command whose help fits on a screen.
func completionCommand() *cobra.Command {
	shells := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use:   "completion bash|zsh|fish|powershell",
		Short: "Print a shell completion script",
		Long:  "Print a shell completion script. The packages and make install include those for bash, zsh and fish.",
		Example: `  source <(nodelet completion bash)
  nodelet completion zsh > "${fpath[1]}/_nodelet"
  nodelet completion fish > ~/.config/fish/completions/nodelet.fish`,
		ValidArgs: shells,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return nil
			}
			return cli.UsageError(cmd, "specify exactly one shell: bash, zsh, fish or powershell")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			out := cmd.OutOrStdout()
			switch args[0] {
			case "bash":
				return cmd.Root().GenBashCompletionV2(out, true)
			case "zsh":
				return cmd.Root().GenZshCompletion(out)
			case "fish":
				return cmd.Root().GenFishCompletion(out, true)
			case "powershell":
				return cmd.Root().GenPowerShellCompletionWithDesc(out)
			}
			return cli.WithExitCode(cli.ExitUsage, fmt.Errorf("unsupported shell %q: must be bash, zsh, fish or powershell", args[0]))
		},
	}
}
