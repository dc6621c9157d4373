package introspection

import (
	"context"
	"net/http"
	"net/url"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// Refusal stands in for an agent that must not touch the pods, because it does
// not understand the state that they were left in. It only says why.
type Refusal struct {
	config  config.Configuration
	version string
	began   time.Time
	why     error
	metrics *metrics.Metrics
}

var _ server.Agent = &Refusal{}

// NewRefusal returns a Refusal.
func NewRefusal(c config.Configuration, version string, why error) *Refusal {
	return &Refusal{
		config: c, version: version, began: time.Now(), why: why,
		metrics: metrics.New(metrics.Options{Node: c.NodeName, Version: version}),
	}
}

// SidecarSets implements server.Agent: none is known.
func (*Refusal) SidecarSets() []agentapi.SidecarSetState { return []agentapi.SidecarSetState{} }

// Services implements server.Agent: none is known.
func (*Refusal) Services() agentapi.ServiceList {
	return agentapi.ServiceList{Items: []agentapi.ServiceState{}}
}

// Metrics implements server.Agent: those of the process.
func (r *Refusal) Metrics() http.Handler { return r.metrics.Handler() }

// ProbeMetrics implements server.Agent: nothing is probed.
func (*Refusal) ProbeMetrics() http.Handler {
	return metrics.NewProbes(func(types.UID) bool { return false }).Handler()
}

// Debug implements server.Agent.
func (r *Refusal) Debug() server.Debug {
	d := server.Debug{Profiling: r.config.EnableProfilingHandler}
	if r.config.EnableStateDump {
		d.State = func(ctx context.Context) any {
			return Dump{TakenAt: time.Now(), Agent: r.Status(ctx), Config: shownConfig(r.config)}
		}
	}
	return d
}

// Live implements server.Agent: the process itself works.
func (*Refusal) Live() error { return nil }

// Checks implements server.Agent.
func (r *Refusal) Checks(context.Context) []server.Check {
	return []server.Check{{Name: "ping"}, {Name: "state", Err: r.why}}
}

// Pods implements server.Agent: what runs is not known.
func (*Refusal) Pods(context.Context) *corev1.PodList {
	return &corev1.PodList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodList"}, Items: []corev1.Pod{}}
}

// EventsSince implements server.Agent: nothing happens.
func (*Refusal) EventsSince(uint64) (changed []corev1.Event, newest uint64, next <-chan struct{}) {
	return nil, 0, nil
}

// Logs implements server.Agent: whose logs there are is not known.
func (r *Refusal) Logs(agentapi.LogRequest) (agentapi.LogStream, error) {
	return nil, r.unknown()
}

// Stream implements server.Agent.
func (r *Refusal) Stream(context.Context, agentapi.StreamRequest) (*url.URL, error) {
	return nil, r.unknown()
}

func (r *Refusal) unknown() error {
	return agentapi.Refuse(http.StatusServiceUnavailable, "the pods are not known: %v", r.why)
}

// StopPod implements server.Agent, and those below do: there is nobody who could.
func (r *Refusal) StopPod(context.Context, string, string, *int64) error { return r.unknown() }

// StartPod implements server.Agent.
func (r *Refusal) StartPod(context.Context, string, string) error { return r.unknown() }

// Drain implements server.Agent.
func (r *Refusal) Drain(context.Context) error { return r.unknown() }

// Undrain implements server.Agent.
func (r *Refusal) Undrain(context.Context) error { return r.unknown() }

// Drained implements server.Agent.
func (r *Refusal) Drained(context.Context) (agentapi.DrainState, error) {
	return agentapi.DrainState{}, r.unknown()
}

// RestartWorkload implements server.Agent.
func (r *Refusal) RestartWorkload(context.Context, string, string, string) (token string, err error) {
	return "", r.unknown()
}

// Restart implements server.Agent.
func (r *Refusal) Restart(context.Context, string, string, []string) (token string, err error) {
	return "", r.unknown()
}

// Status implements server.Agent.
func (r *Refusal) Status(context.Context) agentapi.Status {
	return agentapi.Status{
		Version: r.version, Node: r.config.NodeName, Started: r.began, RootDir: r.config.RootDirectory, Problem: r.why.Error(),
		Runtime: agentapi.RuntimeState{Endpoint: r.config.ContainerRuntimeEndpoint, Problem: "not used"}, Sources: []agentapi.SourceState{},
	}
}

// Rollouts implements server.Workloads.
func (r *Refusal) Rollouts(context.Context, bool) (agentapi.RolloutList, error) {
	return agentapi.RolloutList{}, r.unknown()
}

// DeletePod implements server.Workloads.
func (r *Refusal) DeletePod(context.Context, types.NamespacedName, bool) error { return r.unknown() }

// Claims implements server.Storage.
func (r *Refusal) Claims(context.Context, bool) (agentapi.ClaimList, error) {
	return agentapi.ClaimList{}, r.unknown()
}

// DeleteClaim implements server.Storage.
func (r *Refusal) DeleteClaim(context.Context, types.NamespacedName) error { return r.unknown() }

// ForgetJob implements server.Storage.
func (r *Refusal) ForgetJob(context.Context, types.NamespacedName) (agentapi.ForgottenJob, error) {
	return agentapi.ForgottenJob{}, r.unknown()
}
