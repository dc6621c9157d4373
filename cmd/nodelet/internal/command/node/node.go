// Package node has the commands that prepare and check the machine, and manage its configuration, images, claims and API access.
package node

import "github.com/spf13/cobra"

// Commands returns the commands of the group.
func Commands() []*cobra.Command {
	return []*cobra.Command{setupCommand(), checkCommand(), configCommand(), imagesCommand(), claimsCommand(), kubeconfigCommand()}
}
