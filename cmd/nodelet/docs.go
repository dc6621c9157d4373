package main

import (
	"strconv"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
)

func docsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "docs DIR",
		Short:   "Write the manual pages into DIR",
		Example: "  nodelet docs bin/docs",
		Hidden:  true,
		Args:    cobra.MatchAll(cli.RequireArgs("a directory"), cli.MaxArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			program := manual.Program{Root: cmd.Root(), Guides: guides(), Exits: exitDocs()}
			return manual.WriteFiles(args[0], program.Files())
		},
	}
}

func exitDocs() [][2]string {
	return [][2]string{
		{"0", "Success."},
		{strconv.Itoa(cli.ExitFailure), "Failure."},
		{strconv.Itoa(cli.ExitUsage), "Invalid usage."},
		{strconv.Itoa(cli.ExitUnavailable), "The agent is unreachable or, for nodelet images, the container runtime."},
		{strconv.Itoa(cli.ExitTemporary), "Another process has locked the root directory or the manifest directory."},
		{strconv.Itoa(cli.ExitConfig), "The configuration is invalid."},
		{strconv.Itoa(cli.ExitInterrupted), "Interrupted."},
	}
}
