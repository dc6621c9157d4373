package server

import (
	"context"
	"net/http"
	"net/url"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// Agent is what the server shows.
type Agent interface {
	Storage
	Workloads
	// Live returns an error when the process is not able to work.
	Live() error
	// Checks returns what must hold for the node to be ready.
	Checks(ctx context.Context) []Check
	// Pods returns the pods with their status. It may wait for the first look at them.
	Pods(ctx context.Context) *corev1.PodList
	// EventsSince returns the events that changed after a revision, the revision
	// of the newest change, and a channel that is closed at the next one.
	EventsSince(revision uint64) (changed []corev1.Event, newest uint64, next <-chan struct{})
	Status(ctx context.Context) agentapi.Status
	// SidecarSets returns those in force, by name.
	SidecarSets() []agentapi.SidecarSetState
	// Services returns those of the node, by namespace and name.
	Services() agentapi.ServiceList
	// Logs looks for the log of a container. An error of the request is a
	// *StatusError.
	Logs(q agentapi.LogRequest) (agentapi.LogStream, error)
	// Stream returns where the runtime serves a connection into a pod. An error of
	// the request is a *StatusError.
	Stream(ctx context.Context, q agentapi.StreamRequest) (*url.URL, error)
	// StopPod keeps a pod from running until StartPod; its grace is graceSeconds if
	// that is given.
	StopPod(ctx context.Context, namespace, name string, graceSeconds *int64) error
	StartPod(ctx context.Context, namespace, name string) error
	// Drain keeps all pods from running until Undrain; Drained tells how far that is.
	Drain(ctx context.Context) error
	Undrain(ctx context.Context) error
	Drained(ctx context.Context) (agentapi.DrainState, error)
	// Restart asks for a restart of containers of a pod, in place and in order; none
	// stands for all that run for long. The pod's condition that names the token tells
	// what became of it. An error of the request is a *StatusError.
	Restart(ctx context.Context, namespace, name string, containers []string) (token string, err error)
	// RestartWorkload asks for a restart of the pods of a workload, as few at once as an update of
	// it does. The status of the workload names the token. An error of the request is a *StatusError.
	RestartWorkload(ctx context.Context, kind, namespace, name string) (token string, err error)
	// Metrics answers a scrape.
	Metrics() http.Handler
	// ProbeMetrics answers a scrape of the probes of pods.
	ProbeMetrics() http.Handler
	// Debug says what is served for those who look for a fault.
	Debug() Debug
}

// Debug is what is served below /debug.
type Debug struct {
	// Profiling says that the profiles of package pprof are.
	Profiling bool
	// State returns the state of the agent, for JSON; nil when it is not served.
	State func(ctx context.Context) any
}

// Check is one named condition; a nil error means it holds.
type Check struct {
	Name string
	Err  error
}
