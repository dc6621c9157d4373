package agent

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/google/uuid"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/network/enforcer"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node/logs"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

// api implements the agent's socket API. Requests that change pods run on the sync loop.
type api struct {
	*introspection.View
	loop      *syncLoop
	monitor   *monitor
	client    *runtime.Client
	services  *proxy.Proxy
	policies  *enforcer.Enforcer
	nodeStats *stats.Machine
	// stateLostWarning is the warning to show if the agent found claim data but no state file.
	stateLostWarning string
	logs             *logs.Manager
}

var _ server.Agent = &Agent{}

// Metrics implements server.Agent.
func (a api) Metrics() http.Handler { return a.loop.recorder.metrics.Handler() }

// ProbeMetrics implements server.Agent.
func (a api) ProbeMetrics() http.Handler { return a.loop.recorder.probeMetrics.Handler() }

// EventsSince implements server.Agent.
func (a api) EventsSince(revision uint64) (changed []corev1.Event, newest uint64, next <-chan struct{}) {
	return a.loop.recorder.events.Since(revision)
}

// Logs implements server.Agent.
func (a api) Logs(q agentapi.LogRequest) (agentapi.LogStream, error) { return a.logs.Logs(q) }

// LogHistory implements server.Agent.
func (a api) LogHistory(q agentapi.LogHistoryRequest) (agentapi.LogStream, error) {
	return a.logs.History(q)
}

// Services implements server.Agent.
func (a api) Services() agentapi.ServiceList {
	return a.services.List()
}

// StopPod implements server.Agent. The pod stays stopped until StartPod, across agent restarts and reboots.
func (a api) StopPod(ctx context.Context, namespace, name string, graceSeconds *int64) error {
	key := types.NamespacedName{Namespace: namespace, Name: name}
	return a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		p := m.Find(key)
		switch {
		case p.Desired == nil:
			return nil, agentapi.NewStatusError(http.StatusNotFound, "pod %q does not exist in namespace %q", name, namespace)
		case p.Terminated:
			return nil, agentapi.NewStatusError(http.StatusConflict, "pod %q has terminated", name)
		}
		stopped := podmanager.Stopped{Since: time.Now(), GraceSeconds: graceSeconds, Cluster: new(pod.FromCluster(p.Desired))}
		if err := a.Store.PutEntry(podmanager.ReasonStopped, key.String(), stopped); err != nil {
			return nil, err
		}
		return podmanager.Stop{Key: key, Stopped: stopped}, nil
	})
}

// StartPod implements server.Agent. It undoes StopPod.
func (a api) StartPod(ctx context.Context, namespace, name string) error {
	key := types.NamespacedName{Namespace: namespace, Name: name}
	return a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		switch p := m.Find(key); {
		case p.Desired == nil:
			return nil, agentapi.NewStatusError(http.StatusNotFound, "pod %q does not exist in namespace %q", name, namespace)
		case !p.Stopped && pod.Stopped(p.Desired):
			return nil, agentapi.NewStatusError(http.StatusConflict, "pod %q is stopped by its annotation %s: change its manifest",
				name, pod.StoppedAnnotation)
		case !p.Stopped && m.Suspended(podmanager.ReasonDrained):
			return nil, agentapi.NewStatusError(http.StatusConflict, "pod %q is not stopped, but the node is drained; run nodelet undrain", name)
		case !p.Stopped:
			return nil, agentapi.NewStatusError(http.StatusConflict, "pod %q is not stopped", name)
		}
		if err := a.Store.SaveEntries(podmanager.ReasonStopped, nil, []string{key.String()}); err != nil {
			return nil, err
		}
		return podmanager.Resume{Key: key}, nil
	})
}

// Drain implements server.Agent. All pods stay stopped until Undrain, across agent restarts and reboots.
func (a api) Drain(ctx context.Context) error {
	return a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if m.Suspended(podmanager.ReasonDrained) {
			return nil, nil
		}
		since := time.Now().UTC().Format(time.RFC3339)
		return podmanager.Drain{Since: since}, a.Store.PutMeta(executor.MetaDrained, []byte(since))
	})
}

// Undrain implements server.Agent.
func (a api) Undrain(ctx context.Context) error {
	return a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if !m.Suspended(podmanager.ReasonDrained) {
			return nil, agentapi.NewStatusError(http.StatusConflict, "the node is not drained")
		}
		return podmanager.Undrain{}, a.Store.PutMeta(executor.MetaDrained, nil)
	})
}

// Drained implements server.Agent.
func (a api) Drained(ctx context.Context) (out agentapi.DrainState, err error) {
	err = a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if out.Drained = m.Suspended(podmanager.ReasonDrained); out.Drained {
			out.RemainingPods = printable.Strings(m.Running())
		}
		return nil, nil
	})
	return out, err
}

// Restart implements server.Agent for pods of any source. The pod reports the result under the returned token.
func (a api) Restart(ctx context.Context, namespace, name string, containers []string) (token string, err error) {
	r, started, found := a.Cache.Find(types.NamespacedName{Namespace: namespace, Name: name})
	switch {
	case !found:
		return "", agentapi.NewStatusError(http.StatusNotFound, "pod %q does not exist in namespace %q", name, namespace)
	case !started:
		return "", agentapi.NewStatusError(http.StatusConflict, "pod %q has not started: %s", name, r.Status.Message)
	case r.Deletion != nil:
		return "", agentapi.NewStatusError(http.StatusConflict, "pod %q is being deleted", name)
	case r.Record.Suspension != nil:
		return "", agentapi.NewStatusError(http.StatusConflict, "pod %q is not running: %s", name, r.Record.Suspension.Message)
	case status.Terminal(r.Status.Phase):
		return "", agentapi.NewStatusError(http.StatusConflict, "pod %q has terminated with phase %s", name, r.Status.Phase)
	}
	containers = slices.Clone(containers)
	for i, c := range containers {
		containers[i] = injection.ServingContainer(r.Pod, c)
		if why := plan.CannotRestart(&r.Pod.Spec, containers[i]); why != "" {
			return "", agentapi.NewStatusError(http.StatusBadRequest, "container %q of pod %q cannot be restarted: %s", c, name, why)
		}
	}
	req := pod.RestartRequest{Token: newToken(), Containers: containers}
	return req.Token, a.loop.call(ctx, func() error {
		if !a.loop.workers.Dispatch(r.Pod.UID, podworkers.Update{Restart: &req}) {
			return agentapi.NewStatusError(http.StatusConflict, "pod %q has just terminated", name)
		}
		return nil
	})
}

// RestartState implements server.Agent. A pod that does not exist has the zero state.
func (a api) RestartState(key types.NamespacedName) (state agentapi.RestartState, err error) {
	if r, _, found := a.Cache.Find(key); found && r.Record.Restart != nil {
		restart := r.Record.Restart
		state = agentapi.RestartState{Token: restart.Token, Steps: restart.DescribeSteps()}
		state.Succeeded = restart.Finished() && restart.Succeeded()
		state.Failed = restart.Finished() && !state.Succeeded
	}
	return state, nil
}

// RestartWorkload implements server.Agent. The restart has the same availability limits as an update.
func (a api) RestartWorkload(ctx context.Context, kind, namespace, name string) (token string, err error) {
	key := apps.Key{Kind: kind, Namespace: namespace, Name: name}
	builds, err := a.movedTags(ctx, key)
	if err != nil {
		return "", err
	}
	token = newToken()
	isOwned := func(r *podsync.Report) bool { owner, _ := apps.OwnerOf(r.Pod); return owner == key }
	err = a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		o := m.Workload(key)
		if o == nil && kind == "Job" && slices.ContainsFunc(a.Snapshot().Pods.Started, isOwned) { // such as a one-off command
			return nil, agentapi.NewStatusError(http.StatusConflict, "%s %q cannot be restarted: no manifest declares it", kind, name)
		}
		if o == nil {
			return nil, agentapi.NewStatusError(http.StatusNotFound, "%s %q does not exist in namespace %q", kind, name, namespace)
		}
		canRunAgain := slices.ContainsFunc(a.Snapshot().Workloads, func(w workload.Progress) bool { return w.Key == key && w.CanRunAgain() })
		if why := workload.CannotRestart(o); why != "" && !canRunAgain {
			return nil, agentapi.NewStatusError(http.StatusConflict, "%s %q cannot be restarted: %s", kind, name, why)
		}
		a.loop.releaseBuilds(pod.Origin(o), builds, func(hooksFollow bool) {
			a.loop.Handle(controller.RestartWorkload{Key: key, Token: token, Rebuilt: len(builds) > 0, HooksFollow: hooksFollow})
		})
		return nil, nil
	})
	if err == nil && len(builds) > 0 {
		a.restartUnready(ctx, isOwned)
	}
	return token, err
}

// restartUnready restarts the selected pods that run but are not ready, with their present builds. A new build waits for the hooks,
// and those may need the workload, such as a database that hangs.
func (a api) restartUnready(ctx context.Context, selects func(*podsync.Report) bool) {
	for _, r := range a.Cache.Started() {
		isRunning := r.Status != nil && r.Status.Phase == corev1.PodRunning
		if selects(r) && isRunning && !podutil.IsPodReadyConditionTrue(*r.Status) {
			_, _ = a.Restart(ctx, r.Pod.Namespace, r.Pod.Name, nil) // it refuses only a pod that is stopping anyway
		}
	}
}

// newToken returns a short request ID.
func newToken() string { return uuid.NewString()[:8] }
