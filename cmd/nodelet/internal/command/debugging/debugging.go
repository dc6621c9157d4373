// Package debugging has the commands that connect to a running pod.
package debugging

import "github.com/spf13/cobra"

// Commands returns the commands of the group.
func Commands() []*cobra.Command {
	return []*cobra.Command{execCommand(), debugCommand(), portForwardCommand()}
}
