package main

import (
	"context"
	"slices"
	"strings"
	"sync"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// failingHooks returns ApplyOptions.IsHookFailing. It queries the agent at most once. Without an agent no hook counts as
// failing, because repeating one that succeeded can destroy data.
func failingHooks(ctx context.Context, runDir, manifestDir string) func(manifests.Ref) bool {
	rollouts := sync.OnceValue(func() []agentapi.Rollout {
		ctx, cancel := context.WithTimeout(ctx, agentQueryTimeout)
		defer cancel()
		var list agentapi.RolloutList
		if newClient(runDir).get(ctx, "/rollouts?sync=true", &list) != nil || !sameFile(manifestDir, list.ManifestDir) {
			return nil
		}
		return list.Items
	})
	return func(hook manifests.Ref) bool {
		return slices.ContainsFunc(rollouts(), func(r agentapi.Rollout) bool {
			return (r.Kind == "Job" || r.Kind == apis.KindPod) && manifests.NewRef(r.Kind, r.Namespace, r.Name) == hook &&
				(r.Phase == apps.RolloutFailed || r.Pod.LastExit != "" || cannotStart(r.Pod.Status))
		})
	}
}

// cannotStart matches waiting reasons such as ImagePullBackOff and CreateContainerConfigError.
func cannotStart(status string) bool {
	return strings.Contains(status, "Image") || strings.HasSuffix(status, "Error")
}
