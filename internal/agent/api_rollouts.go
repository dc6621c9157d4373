package agent

import (
	"context"
	"net/http"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/podmanager"
)

// syncTimeout is how long one request waits for the manifest directory to be read.
const syncTimeout = 10 * time.Second

// Rollouts implements server.Workloads. With sync, the result reflects every manifest that was written before the call.
func (a api) Rollouts(ctx context.Context, sync bool) (agentapi.RolloutList, error) {
	if sync && !a.syncSources(ctx) {
		return agentapi.RolloutList{Pending: "the manifest directory is unreadable or still being written"}, nil
	}
	if sync && a.waitForLoop(ctx) != nil {
		return agentapi.RolloutList{Pending: "the agent is shutting down"}, nil //nolint:nilerr // clients wait for the next agent
	}
	if a.Cache.Sources().RuntimeListed { // otherwise the response is Pending anyway
		a.WaitForSync(ctx)
	}
	snapshot := a.Snapshot()
	if !snapshot.Initialized {
		return agentapi.RolloutList{Pending: "the agent has not read its manifests or reached the container runtime yet"}, nil
	}
	return agentapi.RolloutList{
		ManifestDir: a.StartupConfig.StaticPodPath, Partial: !snapshot.AllSourcesSynced, Items: a.RolloutsOf(ctx, snapshot),
	}, nil
}

// waitForLoop waits until the sync loop has handled and published the source updates that it has received.
func (a api) waitForLoop(ctx context.Context) error {
	return a.loop.call(ctx, func() error { return nil })
}

// syncSources waits until the sync loop has received all earlier changes. It handles them before its next request.
func (a api) syncSources(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return !slices.ContainsFunc(a.Sources, func(s introspection.Source) bool { return s.Sync != nil && s.Sync(ctx) != nil })
}

func notSyncedError() error {
	return agentapi.NewStatusError(http.StatusServiceUnavailable, "the manifest directory is unreadable or still being written")
}

// ShortenGrace implements server.Workloads.
func (a api) ShortenGrace(ctx context.Context, r agentapi.ShortenGraceRequest) (out agentapi.ShortenedGrace, err error) {
	a.syncSources(ctx) // for a manifest that was just removed; pods that are terminating already do not depend on it
	err = a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		e := podmanager.ShortenGrace{Pods: r.Pods, GraceSeconds: r.GraceSeconds}
		out.NotDeleted = e.NotDeleted(m)
		return e, nil
	})
	if err != nil {
		return agentapi.ShortenedGrace{}, err
	}
	return out, nil
}

// RunCronJob implements server.Workloads.
func (a api) RunCronJob(ctx context.Context, cronJob types.NamespacedName, job string) (agentapi.CreatedJob, error) {
	if !a.syncSources(ctx) { // the Job must get a template that was just applied
		return agentapi.CreatedJob{}, notSyncedError()
	}
	e := controller.RunCronJob{CronJob: cronJob, Job: job}
	err := a.loop.Do(ctx, func(*podmanager.Manager) (podmanager.Event, error) {
		if e.Job == "" {
			e.Job = a.loop.controllers.NewJobName(cronJob, time.Now())
		}
		if err := e.Check(a.loop.controllers); err != nil {
			return nil, agentapi.NewStatusError(http.StatusConflict, "%v", err)
		}
		return e, nil
	})
	if err != nil {
		return agentapi.CreatedJob{}, err
	}
	return agentapi.CreatedJob{Name: e.Job}, nil
}

// RunCommand implements server.Workloads.
func (a api) RunCommand(ctx context.Context, from apps.Key, r agentapi.CommandRequest) (agentapi.CreatedJob, error) {
	if !a.syncSources(ctx) { // the workload may have just been applied
		return agentapi.CreatedJob{}, notSyncedError()
	}
	e := controller.RunCommand{From: from, Job: r.Job, Container: r.Container, Command: r.Command, Overrides: r.CommandOverrides}
	var omitted []string
	err := a.loop.Do(ctx, func(*podmanager.Manager) (_ podmanager.Event, err error) {
		if e.Job == "" {
			e.Job = a.loop.controllers.NewJobName(from.NamespacedName, time.Now())
		}
		if omitted, err = e.Check(a.loop.controllers); err != nil {
			return nil, agentapi.NewStatusError(http.StatusConflict, "%v", err)
		}
		return e, nil
	})
	if err != nil {
		return agentapi.CreatedJob{}, err
	}
	return agentapi.CreatedJob{Name: e.Job, Omitted: omitted}, nil
}

// DeleteJob implements server.Workloads.
func (a api) DeleteJob(ctx context.Context, job types.NamespacedName, dryRun bool) error {
	return a.loop.Do(ctx, func(*podmanager.Manager) (podmanager.Event, error) {
		e := controller.DeleteJob{Job: job}
		switch {
		case !e.Exists(a.loop.controllers):
			return nil, agentapi.NewStatusError(http.StatusNotFound, "no CronJob or command has a Job %q in namespace %q", job.Name, job.Namespace)
		case dryRun:
			return nil, nil
		}
		return e, nil
	})
}

// DeletePod implements server.Workloads.
func (a api) DeletePod(ctx context.Context, key types.NamespacedName, dryRun bool) error {
	if !a.syncSources(ctx) { // the replacement must get a template that was just applied
		return notSyncedError()
	}
	return a.loop.Do(ctx, func(*podmanager.Manager) (podmanager.Event, error) {
		switch owned, err := a.loop.controllers.CheckDelete(key); {
		case err != nil:
			return nil, agentapi.NewStatusError(http.StatusConflict, "%v", err)
		case !owned:
			return nil, agentapi.NewStatusError(http.StatusNotFound, "no workload has a pod %q in namespace %q", key.Name, key.Namespace)
		case dryRun:
			return nil, nil
		}
		return podmanager.DeletePod{Key: key}, nil
	})
}

// RestartSidecarSet implements server.Workloads.
func (a api) RestartSidecarSet(ctx context.Context, name string) (token string, err error) {
	if !a.syncSources(ctx) { // the set may have just been paused or resumed
		return "", notSyncedError()
	}
	token = newToken()
	return token, a.loop.Do(ctx, func(*podmanager.Manager) (podmanager.Event, error) {
		switch found, err := a.loop.controllers.CheckSidecarSetRestart(name); {
		case err != nil:
			return nil, agentapi.NewStatusError(http.StatusConflict, "SidecarSet %q: %v", name, err)
		case !found:
			return nil, agentapi.NewStatusError(http.StatusNotFound, "SidecarSet %q not found", name)
		}
		return controller.RestartSidecarSet{Name: name, Token: token}, nil
	})
}
