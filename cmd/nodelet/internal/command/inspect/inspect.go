// Package inspect has the commands that show the state, events, logs and usage of pods and workloads.
package inspect

import "github.com/spf13/cobra"

// Commands returns the commands of the group.
func Commands() []*cobra.Command {
	return []*cobra.Command{statusCommand(), eventsCommand(), logsCommand(), topCommand(), servicesCommand(), sidecarSetsCommand()}
}
