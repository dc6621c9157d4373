package deploy

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// isOwned reports whether a pod belongs to a workload, or a Job to a CronJob or a command. It returns an error if the object cannot
// be deleted.
func isOwned(cmd *cobra.Command, key apps.Key) (bool, error) {
	err := cli.ClientFor(cmd).DeleteOwned(cmd.Context(), key, true)
	if client.IsNotFound(err) || client.IsUnavailable(err) || errors.Is(err, fs.ErrPermission) { // manifests need no agent
		return false, nil
	}
	return true, err
}

// deleteOwned deletes pods and Jobs that are in no manifest. A workload recreates its pod.
func deleteOwned(cmd *cobra.Command, keys []apps.Key, dryRun bool) error {
	for _, key := range keys {
		result := "deleted"
		if dryRun {
			result += " (dry run)"
		} else if err := cli.ClientFor(cmd).DeleteOwned(cmd.Context(), key, false); err != nil && !client.IsNotFound(err) {
			return err // an object that is not found was deleted with its workload
		}
		fmt.Fprintln(cmd.OutOrStdout(), manifests.NewRef(key.Kind, key.Namespace, key.Name), result)
	}
	return nil
}
