package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Program is what the manual of nodelet describes, except for the configuration.
type Program struct {
	Root   *cobra.Command
	Guides []Guide
	// Exits lists the exit codes and their meanings.
	Exits [][2]string
}

// Files returns the manual pages and commands.md, by relative path.
func (p Program) Files() map[string]string {
	files := map[string]string{"commands.md": p.commandReference()}
	for _, cmd := range withDescendants(p.Root) {
		files["man/man8/"+pageName(cmd)+".8"] = p.commandPage(cmd)
	}
	for _, g := range p.Guides {
		files["man/man7/nodelet-"+g.Topic+".7"] = guidePage(g)
	}
	return files
}

// WriteFiles writes files below dir, and creates their directories.
func WriteFiles(dir string, files map[string]string) error {
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return fmt.Errorf("cannot create the directory of %s: %w", path, err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			return fmt.Errorf("cannot write %s: %w", path, err)
		}
	}
	return nil
}

// subcommands returns the documented subcommands of a command.
func subcommands(cmd *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(cmd.Commands()), func(sub *cobra.Command) bool {
		return !sub.IsAvailableCommand() || strings.HasPrefix(sub.Name(), "__")
	})
}

// withDescendants lists a command and its documented descendants, parents first.
func withDescendants(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range subcommands(cmd) {
		all = append(all, withDescendants(sub)...)
	}
	return all
}

// flagDoc describes a flag.
type flagDoc struct {
	Name      string
	Shorthand string
	Value     string // the value's placeholder; empty for a boolean flag
	Usage     string
	Default   string // empty for a zero value
}

// flagsOf returns the documented flags of a command, without the inherited ones.
func flagsOf(cmd *cobra.Command) []flagDoc {
	var flags []flagDoc
	cmd.InitDefaultHelpFlag()
	cmd.NonInheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		flag := flagDoc{Name: f.Name, Shorthand: f.Shorthand, Value: value, Usage: usage}
		if !slices.Contains([]string{"", "0", "false", "[]", "0s"}, f.DefValue) {
			flag.Default = f.DefValue
		}
		flags = append(flags, flag)
	})
	return flags
}

// usageLine returns the usage line of a command. It includes [flags] even if --help is the only one.
func usageLine(cmd *cobra.Command) string {
	cmd.InitDefaultHelpFlag()
	return cmd.UseLine()
}
