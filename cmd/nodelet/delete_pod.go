package main

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// isWorkloadPod reports whether the named pod belongs to a workload. It returns an error if the pod cannot be deleted.
func isWorkloadPod(cmd *cobra.Command, key types.NamespacedName) (bool, error) {
	err := clientFor(cmd).DeletePod(cmd.Context(), key, true)
	if client.IsNotFound(err) || client.IsUnavailable(err) || errors.Is(err, fs.ErrPermission) { // bare Pods need no agent
		return false, nil
	}
	return true, err
}

// deleteWorkloadPods deletes pods that are in no manifest. Their workloads recreate them.
func deleteWorkloadPods(cmd *cobra.Command, pods []types.NamespacedName, dryRun bool) error {
	for _, key := range pods {
		result := "deleted"
		if dryRun {
			result += " (dry run)"
		} else if err := clientFor(cmd).DeletePod(cmd.Context(), key, false); err != nil && !client.IsNotFound(err) {
			return err // a pod that is not found was deleted with its workload
		}
		fmt.Fprintln(cmd.OutOrStdout(), manifests.NewRef("Pod", key.Namespace, key.Name), result)
	}
	return nil
}
