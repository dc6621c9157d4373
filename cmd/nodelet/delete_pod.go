package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/source/manifests"
)

// isWorkloadPod reports whether the named pod belongs to a workload. It returns an error if the pod cannot be deleted.
func isWorkloadPod(cmd *cobra.Command, key types.NamespacedName) (bool, error) {
	err := requestDelete(cmd, key, "?dryRun=true")
	if isNotFound(err) || isUnavailable(err) || errors.Is(err, fs.ErrPermission) { // bare Pods need no agent
		return false, nil
	}
	return true, deleteError(key, err)
}

// deleteWorkloadPods deletes pods that are in no manifest. Their workloads recreate them.
func deleteWorkloadPods(cmd *cobra.Command, pods []types.NamespacedName, dryRun bool) error {
	for _, key := range pods {
		result := "deleted"
		if dryRun {
			result += " (dry run)"
		} else if err := requestDelete(cmd, key, ""); err != nil && !isNotFound(err) { // it may have been deleted with its workload
			return deleteError(key, err)
		}
		fmt.Fprintln(cmd.OutOrStdout(), manifests.NewRef("Pod", key.Namespace, key.Name), result)
	}
	return nil
}

func requestDelete(cmd *cobra.Command, key types.NamespacedName, query string) error {
	l, err := loadConfig(cmd)
	if err != nil {
		return err
	}
	path := "/delete/pod/" + pathOf(key) + query
	return newClient(l.Config.RunDirectory).do(cmd.Context(), http.MethodPost, path, &struct{}{})
}

func deleteError(key types.NamespacedName, err error) error {
	return operationError("delete pod "+key.String(), err)
}
