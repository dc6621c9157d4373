package deploy

import (
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
)

// waitFlags are --wait and its --timeout.
type waitFlags struct {
	enabled bool
	timeout time.Duration
}

func (f *waitFlags) add(cmd *cobra.Command, usage string, timeout time.Duration) {
	cmd.Flags().BoolVar(&f.enabled, "wait", false, usage)
	cmd.Flags().DurationVar(&f.timeout, "timeout", timeout, "how long --wait waits; 0 means no limit")
}

func (f *waitFlags) validate(cmd *cobra.Command) error {
	switch {
	case f.timeout < 0:
		return cli.UsageError(cmd, "--timeout %s is negative", f.timeout)
	case cmd.Flags().Changed("timeout") && !cmd.Flags().Changed("wait"):
		return cli.UsageError(cmd, "--timeout requires --wait")
	}
	return nil
}
