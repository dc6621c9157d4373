package node

import (
	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
)

func configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Short:   "Show the configuration",
		Example: "  nodelet config view --origin",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.RunGroup,
	}
	cmd.AddCommand(configViewCommand())
	return cmd
}

func configViewCommand() *cobra.Command {
	var origin, raw bool
	cmd := &cobra.Command{
		Use:   "view",
		Short: "Print the effective configuration",
		Long: `Print the configuration that nodelet run would use with the same flags and environment.
The precedence, highest first, is: flags, environment, drop-ins, file, defaults. No agent is
needed. Invalid values are errors; fields without effect are reported on standard error.`,
		Example: `  nodelet config view --origin
  nodelet config view --config ./config.yaml -o json`,
		Args: cli.NoArgs,
	}
	cli.AddConfigFlags(cmd.Flags())
	cmd.Flags().BoolVar(&origin, "origin", false, "show the source of each value")
	cmd.Flags().BoolVar(&raw, "raw", false, "do not mask passwords and headers")
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		l, err := cli.LoadConfig(cmd)
		if err != nil {
			return err
		}
		for _, w := range cli.ConfigWarnings(&l) {
			cli.PrintSentence(cmd.ErrOrStderr(), w)
		}
		if out.Format != cli.OutputJSON {
			text, err := l.YAML(raw, origin)
			if err == nil {
				_, err = cmd.OutOrStdout().Write(text)
			}
			return err
		}
		if origin {
			return out.Print(cmd.OutOrStdout(), l.Fields(raw))
		}
		return out.Print(cmd.OutOrStdout(), l.Values(raw))
	}
	return cmd
}
