// Package lifecycle has the commands that stop, start and restart pods without changing their manifests.
package lifecycle

import "github.com/spf13/cobra"

// Commands returns the commands of the group.
func Commands() []*cobra.Command {
	return []*cobra.Command{stopCommand(), startCommand(), restartCommand(), drainCommand(), undrainCommand()}
}
