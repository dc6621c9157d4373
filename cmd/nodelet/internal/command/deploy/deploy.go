// Package deploy has the commands that change the manifests, follow their rollouts and start Jobs.
package deploy

import "github.com/spf13/cobra"

// Commands returns the commands of the group.
func Commands() []*cobra.Command {
	return []*cobra.Command{applyCommand(), diffCommand(), deleteCommand(), rolloutCommand(), applicationsCommand(), createCommand()}
}
