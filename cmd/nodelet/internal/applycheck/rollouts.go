package applycheck

import (
	"context"
	"errors"
	"slices"
	"sync"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// installedRollouts queries the agent at most once. The error says why the rollouts are unknown, as a clause for a note.
type installedRollouts func() (map[manifests.Ref]agentapi.Rollout, error)

func newInstalledRollouts(ctx context.Context, c *client.Client, manifestDir string) installedRollouts {
	return sync.OnceValues(func() (map[manifests.Ref]agentapi.Rollout, error) {
		ctx, cancel := context.WithTimeout(ctx, client.QueryTimeout)
		defer cancel()
		list, err := c.Rollouts(ctx, true)
		switch {
		case err != nil:
			return nil, errors.New("the agent does not answer")
		case list.Pending != "":
			return nil, errors.New(list.Pending)
		case !host.SameFile(manifestDir, list.ManifestDir):
			return nil, errors.New("the agent reads another manifest directory")
		}
		return client.RolloutsByRef(list.Items), nil
	})
}

// isReleaseFailing is ApplyOptions.IsReleaseFailing. A fix often arrives before the verdict on the release that it replaces, so
// an unfinished update counts too. A crash of a workload that has been rolled out does not. An object that runs no container
// needs no answer, so an application of only Secrets and ConfigMaps can undo an edit that was applied without the agent.
func (rollouts installedRollouts) isReleaseFailing(ref manifests.Ref, isNew bool) (bool, error) {
	all, err := rollouts()
	runsContainers := ref.Kind == apis.KindPod || ref.Kind == apis.KindSidecarSet || apis.WorkloadKind(ref.Kind) != ""
	if err != nil && runsContainers {
		return false, err
	}
	r := all[ref]
	unfinished := []string{apps.ReasonUpdating, apps.ReasonWaitingForHook, apps.ReasonHookFailed, apps.ReasonProgressDeadlineExceeded}
	return r.Failure != nil || r.Unproven || slices.Contains(unfinished, r.Reason) ||
		isNew && (isFailing(r) || r.Pod.State == agentapi.PodUnready), nil
}

// hasFailed is ApplyOptions.HasFailed.
func (rollouts installedRollouts) hasFailed(hook manifests.Ref) bool {
	all, _ := rollouts()
	return isFailing(all[hook])
}

func isFailing(r agentapi.Rollout) bool {
	return r.Phase == apps.RolloutFailed || r.Pod.LastExit != "" || r.Pod.State == agentapi.PodCannotStart
}
