package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/kubelet"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/cluster/registration"
)

// kubeletCommand is the root command when the binary is invoked as kubelet.
func kubeletCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "kubelet",
		Long: `This is nodelet, called as kubelet. It takes the kubelet's flags, configuration and directories.
See: nodelet help clusters`,
		Args: cli.NoArgs, SilenceUsage: true, SilenceErrors: true,
	}
	cmd.SetFlagErrorFunc(cli.FlagError)
	cmd.SetUsageFunc(showUsage)
	given := kubelet.AddFlags(cmd.Flags())
	showVersion := cmd.Flags().String("version", "false", "print the Kubernetes version and exit")
	cmd.Flags().Lookup("version").NoOptDefVal = "true"
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *showVersion != "false" {
			v := registration.LoadVersion(cmd.Context(), cmp.Or(given["root-dir"], config.KubeletRoot), shortVersion())
			fmt.Fprintln(cmd.OutOrStdout(), "Kubernetes", v)
			return nil
		}
		load := func() (config.Loaded, error) { return cli.LoadSources(config.FindKubelet(given)) }
		return run(cmd, load, kubelet.Prepare)
	}
	return cmd
}
