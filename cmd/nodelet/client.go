package main

import (
	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/config"
)

// addRunDir adds the flag that clientFor uses to locate the agent's socket.
func addRunDir(cmd *cobra.Command) {
	cmd.Flags().String("run-dir", config.Default().RunDirectory, "directory of the agent's socket")
}

// clientFor returns a client of the agent that --run-dir, NODELET_RUN_DIR or the configuration names, in that order.
func clientFor(cmd *cobra.Command) *client.Client {
	return client.New(config.RunDirectory(configSources(cmd)))
}
