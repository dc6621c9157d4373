package main

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commandDoc describes a command for cmd/nodelet/packaging/mkdocs, which renders the manual pages. The renderer is a
// separate program to keep this binary small.
type commandDoc struct {
	Path     string       `json:"path"`
	Usage    string       `json:"usage"`
	Short    string       `json:"short"`
	Long     string       `json:"long,omitempty"`
	Example  string       `json:"example"`
	Flags    []flagDoc    `json:"flags,omitempty"`
	Commands []commandDoc `json:"commands,omitempty"`
	// Exits lists the exit codes and their meanings. Only the root command has them.
	Exits [][2]string `json:"exits,omitempty"`
	// Guides are the texts of nodelet help TOPIC.
	Guides []guide `json:"guides,omitempty"`
}

type flagDoc struct {
	Name      string `json:"name"`
	Shorthand string `json:"shorthand,omitempty"`
	Value     string `json:"value,omitempty"` // the value's placeholder; empty for a boolean flag
	Usage     string `json:"usage"`
	Default   string `json:"default,omitempty"`
}

func docsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "docs",
		Short:   "Write all commands and flags as JSON",
		Example: "  nodelet docs",
		Hidden:  true,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			doc := documentation(cmd.Root())
			doc.Exits, doc.Guides = exitDocs(), guides()
			out := json.NewEncoder(cmd.OutOrStdout())
			out.SetIndent("", "  ")
			return out.Encode(doc)
		},
	}
}

func exitDocs() [][2]string {
	return [][2]string{
		{"0", "Success."},
		{strconv.Itoa(exitFailure), "Failure."},
		{strconv.Itoa(exitUsage), "Invalid usage."},
		{strconv.Itoa(exitUnavailable), "The agent is unreachable or, for nodelet images, the container runtime."},
		{strconv.Itoa(exitTemporary), "Another process has locked the root directory or the manifest directory."},
		{strconv.Itoa(exitConfig), "The configuration is invalid."},
		{strconv.Itoa(exitInterrupted), "Interrupted."},
	}
}

func documentation(cmd *cobra.Command) commandDoc {
	cmd.InitDefaultHelpFlag()
	doc := commandDoc{Path: cmd.CommandPath(), Usage: cmd.UseLine(), Short: cmd.Short, Long: cmd.Long, Example: cmd.Example}
	cmd.NonInheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		flag := flagDoc{Name: f.Name, Shorthand: f.Shorthand, Value: value, Usage: usage}
		if !slices.Contains([]string{"", "0", "false", "[]", "0s"}, f.DefValue) {
			flag.Default = f.DefValue
		}
		doc.Flags = append(doc.Flags, flag)
	})
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && !strings.HasPrefix(sub.Name(), "__") {
			doc.Commands = append(doc.Commands, documentation(sub))
		}
	}
	return doc
}
