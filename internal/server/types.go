package server

import (
	"context"
	"net/http"
	"net/url"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// Agent is everything that the socket serves. Its methods return an *agentapi.StatusError for a bad request.
type Agent interface {
	Reporter
	Streams
	Commands
	Storage
	Workloads
	Credentials
	// LogHistory returns the kept and the current logs. Only the socket serves kept logs, because no RBAC rule covers a deleted pod.
	LogHistory(q agentapi.LogHistoryRequest) (agentapi.LogStream, error)
	Inspection() Inspection
}

// Reporter is the part that an agent serves even if it cannot use its state file.
type Reporter interface {
	Health
	PodQueries
	Status(ctx context.Context) agentapi.Status
	SidecarSets() []agentapi.SidecarSetState
	Services() agentapi.ServiceList
	Debug() Debug
}

// Kubelet is the part that the kubelet API serves too.
type Kubelet interface {
	Health
	PodQueries
	Streams
}

// Health is the part that the metrics endpoint needs.
type Health interface {
	// Live returns an error if the process cannot work.
	Live() error
	// Checks returns the conditions of readiness.
	Checks(ctx context.Context) []Check
	Metrics() http.Handler
	ProbeMetrics() http.Handler
}

// PodQueries reads pods and their events.
type PodQueries interface {
	// Pods returns the pods with their status. It may wait until their status has first been read from the runtime.
	Pods(ctx context.Context) *corev1.PodList
	// EventsSince returns the events that changed after a revision. next is closed at the next change.
	EventsSince(revision uint64) (changed []corev1.Event, newest uint64, next <-chan struct{})
}

// Streams connects clients to containers.
type Streams interface {
	Logs(q agentapi.LogRequest) (agentapi.LogStream, error)
	// Stream prepares exec, attach or port forwarding.
	Stream(ctx context.Context, q agentapi.StreamRequest) (StreamTarget, error)
}

// StreamTarget is either a URL of the runtime's streaming server, or a command that the agent runs itself.
type StreamTarget struct {
	URL     *url.URL
	Process Process
}

// Commands stops, starts and restarts pods.
type Commands interface {
	// StopPod stops a pod until StartPod. graceSeconds, if set, overrides its grace period.
	StopPod(ctx context.Context, namespace, name string, graceSeconds *int64) error
	StartPod(ctx context.Context, namespace, name string) error
	// Drain stops all pods until Undrain; Drained reports the progress.
	Drain(ctx context.Context) error
	Undrain(ctx context.Context) error
	Drained(ctx context.Context) (agentapi.DrainState, error)
	// Restart restarts containers in place and in order, by default all long-running ones. The token identifies the
	// request in the pod condition that reports the result.
	Restart(ctx context.Context, namespace, name string, containers []string) (token string, err error)
	// RestartState returns the progress of a pod's latest Restart.
	RestartState(key types.NamespacedName) (agentapi.RestartState, error)
	// RestartWorkload starts a rolling restart. The token identifies the request in the workload's status.
	RestartWorkload(ctx context.Context, kind, namespace, name string) (token string, err error)
}

// Debug configures the /debug endpoints.
type Debug struct {
	// Profiling enables the pprof handlers.
	Profiling bool
	// State returns the agent's state for JSON encoding; nil disables the endpoint.
	State func(ctx context.Context) any
}

// Check is the result of a named readiness check; Err is nil if it passed.
type Check struct {
	Name string
	Err  error
}
