package main

import (
	"encoding/json"
	"strconv"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
)

func docsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "docs [DIR]",
		Short:   "Write the manual pages into DIR, or print all commands and flags as JSON",
		Example: "  nodelet docs bin/docs\n  nodelet docs",
		Hidden:  true,
		Args:    maxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				program := manual.Program{Root: cmd.Root(), Guides: guides(), Aliases: guideAliases(), Exits: exitDocs()}
				return manual.WriteFiles(args[0], program.Files())
			}
			doc := describeCommand(cmd.Root())
			doc.Exits = exitDocs()
			doc.Guides = append(guides(), guideAliases()...)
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

// commandDoc is a command in the JSON output of nodelet docs. The format is released, so it must not change.
type commandDoc struct {
	Path     string        `json:"path"`
	Usage    string        `json:"usage"`
	Short    string        `json:"short"`
	Long     string        `json:"long,omitempty"`
	Example  string        `json:"example"`
	Flags    []manual.Flag `json:"flags,omitempty"`
	Commands []commandDoc  `json:"commands,omitempty"`
	// Only the root command has exit codes and guides.
	Exits  [][2]string    `json:"exits,omitempty"`
	Guides []manual.Guide `json:"guides,omitempty"`
}

func describeCommand(cmd *cobra.Command) commandDoc {
	doc := commandDoc{
		Path: cmd.CommandPath(), Usage: manual.Usage(cmd), Short: cmd.Short, Long: cmd.Long, Example: cmd.Example, Flags: manual.Flags(cmd),
	}
	for _, sub := range manual.Subcommands(cmd) {
		doc.Commands = append(doc.Commands, describeCommand(sub))
	}
	return doc
}
