package deploy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// keptObjects returns those of some objects that the agent keeps without a manifest.
func keptObjects(cmd *cobra.Command, refs []manifests.Ref) (kept []manifests.Ref) {
	request := agentapi.DeleteKeptRequest{DryRun: true}
	for _, ref := range refs {
		request.Deletions = append(request.Deletions, apps.Deletion{Object: apps.Key(ref)})
	}
	response, _ := deleteKept(cmd, request) // the objects are then reported as being in no manifest
	for _, key := range response.Kept {
		kept = append(kept, manifests.Ref(key))
	}
	return kept
}

// reportDeletions makes the agent delete the objects that it would keep if a release had dropped them.
func reportDeletions(cmd *cobra.Command, deletions []apps.Deletion) error {
	if len(deletions) == 0 {
		return nil
	}
	_, err := deleteKept(cmd, agentapi.DeleteKeptRequest{Deletions: deletions})
	switch {
	case err == nil, errors.Is(err, fs.ErrNotExist): // without a state, nothing is kept
	case slices.ContainsFunc(deletions, func(d apps.Deletion) bool { return d.Origin == "" }):
		return fmt.Errorf("cannot delete the objects that the agent keeps: %w", err)
	case slices.ContainsFunc(deletions, func(d apps.Deletion) bool { return d.Object != apps.Key{} }):
		// Deleting manifests requires access only to their directory.
		cli.PrintWarnings(cmd, fmt.Sprintf(
			"the agent may keep Helm hooks and objects with helm.sh/resource-policy: %v; delete what nodelet rollout history lists as kept", err))
	}
	return nil
}

// printSurvivors names the Secrets that stay in force although a deletion has removed their file.
func printSurvivors(cmd *cobra.Command, plan *manifests.Plan, dryRun bool) {
	survivors, suffix := plan.Survivors, " (dry run)"
	if !dryRun {
		survivors, suffix = confirmSurvivors(cmd, plan), ""
	}
	for _, ref := range survivors {
		fmt.Fprintf(cmd.OutOrStdout(),
			"kept %[1]s, which the data of a claim may need; a reinstall finds it, and nodelet delete %[1]s deletes it%[2]s\n", ref, suffix)
	}
}

// confirmSurvivors returns the Secrets that the agent has kept, and warns if it lacks one that the removed file had.
func confirmSurvivors(cmd *cobra.Command, plan *manifests.Plan) (survivors []manifests.Ref) {
	if len(plan.Deletions) == 0 {
		return nil
	}
	response, err := deleteKept(cmd, agentapi.DeleteKeptRequest{Deletions: plan.Deletions, DryRun: true})
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the agent keeps them without being told
		return plan.Survivors
	}
	for _, key := range response.Survivors {
		survivors = append(survivors, manifests.Ref(key))
	}
	for _, ref := range plan.Survivors {
		if !slices.Contains(survivors, ref) {
			cli.PrintWarnings(cmd, fmt.Sprintf("%s is deleted despite its resource policy, because the agent has no copy of it", ref))
		}
	}
	return survivors
}

// deleteKept sends a request to the agent, or applies it to the state file if no agent is running.
func deleteKept(cmd *cobra.Command, request agentapi.DeleteKeptRequest) (agentapi.DeletedKept, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), forgetTimeout)
	defer cancel()
	response, err := cli.ClientFor(cmd).DeleteKept(ctx, request)
	if !client.IsUnreachable(err) {
		return response, err
	}
	l, err := cli.LoadConfig(cmd)
	if err != nil {
		return response, err
	}
	return agent.DeleteStoredKept(l.Config.RootDirectory, request)
}
