package main

import (
	"context"
	"slices"
	"sync"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// installedRollouts queries the agent at most once. Without an agent, nothing counts as failing.
type installedRollouts func() map[manifests.Ref]agentapi.Rollout

func newInstalledRollouts(ctx context.Context, c *client.Client, manifestDir string) installedRollouts {
	return sync.OnceValue(func() map[manifests.Ref]agentapi.Rollout {
		ctx, cancel := context.WithTimeout(ctx, agentQueryTimeout)
		defer cancel()
		list, err := c.Rollouts(ctx, true)
		if err != nil || !sameFile(manifestDir, list.ManifestDir) {
			return nil
		}
		return rolloutsByRef(list.Items)
	})
}

// isReleaseFailing is ApplyOptions.IsReleaseFailing. A fix often arrives before the verdict on the release that it replaces, so
// an unfinished update counts too. A crash of a workload that has been rolled out does not.
func (rollouts installedRollouts) isReleaseFailing(ref manifests.Ref, isNew bool) bool {
	r := rollouts()[ref]
	unfinished := []string{apps.ReasonUpdating, apps.ReasonWaitingForHook, apps.ReasonHookFailed, apps.ReasonProgressDeadlineExceeded}
	return r.Failure != nil || r.Unproven || slices.Contains(unfinished, r.Reason) ||
		isNew && (isFailing(r) || r.Pod.State == agentapi.PodUnready)
}

func isFailing(r agentapi.Rollout) bool {
	return r.Phase == apps.RolloutFailed || r.Pod.LastExit != "" || r.Pod.State == agentapi.PodCannotStart
}
