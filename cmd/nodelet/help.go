package main

import (
	"embed"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagError says that the usage is at fault, and names the flag that was likely
// meant by one that does not exist.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return unknown(cmd, "command", args[0]) // whose flags nobody can know
	}
	if missing, ok := errors.AsType[*pflag.NotExistError](err); ok && missing.GetSpecifiedShortnames() == "" {
		if near := nearestFlag(cmd, missing.GetSpecifiedName()); near != "" {
			err = fmt.Errorf("%w (did you mean --%s?)", err, near)
		}
	}
	return &exitError{exitUsage, fmt.Errorf("%w; see %s --help", err, cmd.CommandPath())}
}

// nearestFlag returns the flag of a command that differs least from a name.
// Cobra can find commands that are near, so the flags dress up as commands.
func nearestFlag(cmd *cobra.Command, given string) string {
	names := &cobra.Command{Use: "flags"}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
		}
	})
	for distance := range 3 {
		names.SuggestionsMinimumDistance = distance + 1
		if near := names.SuggestionsFor(given); len(near) > 0 {
			return near[0]
		}
	}
	return ""
}

// columns is how wide a screen is taken to be.
const columns = 100

// showUsage writes the usage of a command. It avoids cobra's templates, which make the linker
// keep every exported method of every type (see `make lean`).
func showUsage(cmd *cobra.Command) error {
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
		b.WriteString(commandList(cmd, group))
	}
	if !cmd.HasParent() {
		b.WriteString("\n\nGuides (nodelet help TOPIC):" + guideList())
	}
	for _, flags := range []struct {
		title string
		set   *pflag.FlagSet
	}{{"Flags", cmd.LocalFlags()}, {"Global Flags", cmd.InheritedFlags()}} {
		if flags.set.HasAvailableFlags() {
			b.WriteString("\n\n" + flags.title + ":\n" + strings.TrimRight(flags.set.FlagUsagesWrapped(columns), "\n"))
		}
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\n\nUse %q for more information about a command.", cmd.CommandPath()+" [command] --help")
	}
	_, err := fmt.Fprintln(cmd.OutOrStderr(), b.String())
	return err
}

// commandList returns the help section for a group of subcommands, or "" if the group is empty.
func commandList(cmd *cobra.Command, group *cobra.Group) string {
	var b strings.Builder
	title := "\n\n" + group.Title + ":"
	for _, sub := range cmd.Commands() {
		if sub.GroupID == group.ID && (sub.IsAvailableCommand() || sub.Name() == "help") { // cobra does not count help as available
			fmt.Fprintf(&b, "%s\n  %-16s  %s", title, sub.Name(), sub.Short)
			title = ""
		}
	}
	return b.String()
}

// guide is a text on one topic, in Markdown.
type guide struct {
	Topic string `json:"topic"`
	Title string `json:"title"`
	Text  string `json:"text"` // without its title
}

//go:embed help/*.md
var guideFiles embed.FS

// guides returns all guides by topic.
func guides() []guide {
	files, _ := guideFiles.ReadDir("help") // it is part of the program
	all := make([]guide, 0, len(files))
	for _, f := range files {
		text, _ := guideFiles.ReadFile("help/" + f.Name())
		title, body, _ := strings.Cut(string(text), "\n")
		all = append(all, guide{strings.TrimSuffix(f.Name(), ".md"), strings.TrimPrefix(title, "# "), strings.TrimSpace(body)})
	}
	return all
}

func guideList() string {
	var b strings.Builder
	for _, g := range guides() {
		fmt.Fprintf(&b, "\n  %-16s  %s", g.Topic, g.Title)
	}
	return b.String()
}

// helpCommand replaces cobra's help command with one that also shows the guides.
func helpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND|TOPIC]",
		Short:   "Show help for a command, or a guide",
		Long:    "Show help for a command, or one of these guides:\n" + guideList(),
		Example: "  nodelet help run\n  nodelet help updates | less",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				for _, g := range guides() {
					if g.Topic == args[0] {
						_, err := fmt.Fprintf(cmd.OutOrStdout(), "# %s\n\n%s\n", g.Title, g.Text)
						return err
					}
				}
			}
			found, rest, err := root.Find(args)
			if err != nil || len(rest) > 0 {
				return unknown(root, "command or topic", args[len(args)-max(len(rest), 1)])
			}
			found.InitDefaultHelpFlag()
			return found.Help()
		},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			return helpTopics(root, args), cobra.ShellCompDirectiveNoFileComp
		},
	}
}

// helpTopics completes what there is help on.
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

// completionCommand is cobra's four commands in one that fits a screen.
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
			return &exitError{exitUsage, fmt.Errorf("cannot write a completion script: %d shells are given instead of one, see %s --help",
				len(args), cmd.CommandPath())}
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
			return &exitError{exitUsage, fmt.Errorf("cannot write a completion script for %q: it is one of bash, zsh, fish and powershell", args[0])}
		},
	}
}
