package cli

import (
	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/config"
)

// AddRunDir adds the flag that ClientFor uses to locate the agent's socket.
func AddRunDir(cmd *cobra.Command) {
	cmd.Flags().String("run-dir", config.Default().RunDirectory, "directory of the agent's socket")
}

// ClientFor returns a client of the agent that --run-dir, NODELET_RUN_DIR or the configuration names, in that order.
func ClientFor(cmd *cobra.Command) *client.Client {
	return client.New(config.RunDirectory(ConfigSources(cmd)))
}
