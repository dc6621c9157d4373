package introspection

import (
	"context"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// StubAgent runs instead of the agent when the state file has an unsupported format. It leaves the pods untouched and
// only reports the reason.
type StubAgent struct {
	cause     error
	config    config.Configuration
	version   string
	startedAt time.Time
	metrics   *metrics.Metrics
}

var _ server.Reporter = &StubAgent{}

// NewStubAgent returns a StubAgent.
func NewStubAgent(c config.Configuration, version string, why error) *StubAgent {
	return &StubAgent{
		config: c, version: version, startedAt: time.Now(), cause: why,
		metrics: metrics.New(metrics.Options{Node: c.NodeName, Version: version}),
	}
}

// SidecarSets implements server.Reporter.
func (*StubAgent) SidecarSets() []agentapi.SidecarSetState { return []agentapi.SidecarSetState{} }

// Services implements server.Reporter.
func (*StubAgent) Services() agentapi.ServiceList {
	return agentapi.ServiceList{Items: []agentapi.ServiceState{}}
}

// Metrics implements server.Reporter. It serves only process metrics.
func (a *StubAgent) Metrics() http.Handler { return a.metrics.Handler() }

// ProbeMetrics implements server.Reporter.
func (*StubAgent) ProbeMetrics() http.Handler {
	return metrics.NewProbes(func(types.UID) bool { return false }).Handler()
}

// Debug implements server.Reporter.
func (a *StubAgent) Debug() server.Debug {
	d := server.Debug{Profiling: a.config.EnableProfilingHandler}
	if a.config.EnableStateDump {
		d.State = func(ctx context.Context) any {
			return Dump{TakenAt: time.Now(), Agent: a.Status(ctx), Config: a.config.Redacted()}
		}
	}
	return d
}

// Live implements server.Reporter. It succeeds, because a restart would not help.
func (*StubAgent) Live() error { return nil }

// Checks implements server.Reporter.
func (a *StubAgent) Checks(context.Context) []server.Check {
	return []server.Check{{Name: "ping"}, {Name: "state", Err: a.cause}}
}

// Pods implements server.Reporter.
func (*StubAgent) Pods(context.Context) *corev1.PodList {
	return &corev1.PodList{APIVersion: "v1", Kind: "PodList", Items: []corev1.Pod{}}
}

// EventsSince implements server.Reporter.
func (*StubAgent) EventsSince(uint64) (changed []corev1.Event, newest uint64, next <-chan struct{}) {
	return nil, 0, nil
}

// Status implements server.Reporter.
func (a *StubAgent) Status(context.Context) agentapi.Status {
	return agentapi.Status{
		Version: a.version, Node: a.config.NodeName, Started: a.startedAt, RootDir: a.config.RootDirectory, Problem: a.cause.Error(),
		Runtime: agentapi.RuntimeState{Endpoint: a.config.ContainerRuntimeEndpoint, Problem: "not used"}, Sources: []agentapi.SourceState{},
	}
}
