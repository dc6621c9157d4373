package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
)

func drainCommand() *cobra.Command {
	var noWait bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "drain",
		Short: "Stop all pods and keep them stopped",
		Long: `Stop all pods until nodelet undrain, even across agent restarts and reboots. Critical pods stop
last. Each pod gets its normal termination order and grace period. Manifests and volumes are kept.`,
		Example: `  nodelet drain
  nodelet drain --timeout 1m && systemctl poweroff`,
		Args: cli.NoArgs,
	}
	cli.AddRunDir(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&noWait, "no-wait", false, "do not wait for the pods to stop")
	cmd.PreRun = cli.WarnIfDiskFull
	flags.DurationVar(&timeout, "timeout", 10*time.Minute, "how long to wait; 0 means no limit")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c := cli.ClientFor(cmd)
		if err := c.Drain(cmd.Context()); err != nil || noWait {
			return err
		}
		return awaitDrained(cmd.Context(), cmd.OutOrStdout(), c, timeout)
	}
	return cmd
}

func undrainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "undrain",
		Short:   "Start the pods again after a drain",
		Example: "  nodelet undrain",
		Args:    cli.NoArgs,
	}
	cli.AddRunDir(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := cli.ClientFor(cmd).Undrain(cmd.Context()); err != nil {
			return err
		}
		fmt.Fprintln(cmd.OutOrStdout(), "the node is undrained; its pods are starting")
		return nil
	}
	return cmd
}

func awaitDrained(ctx context.Context, w io.Writer, c *client.Client, timeout time.Duration) error {
	err := cli.AwaitRequest(ctx, timeout, "the drain", func(ctx context.Context) (bool, string, error) {
		state, err := c.DrainState(ctx)
		switch {
		case err != nil:
			return false, "", err
		case !state.Drained:
			return false, "", errors.New("the drain was canceled by nodelet undrain")
		}
		return len(state.RemainingPods) == 0, "these pods are still stopping: " + strings.Join(state.RemainingPods, ", "), nil
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(w, "the node is drained; nodelet undrain starts its pods again")
	return nil
}
