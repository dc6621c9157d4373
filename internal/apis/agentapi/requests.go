package agentapi

import (
	"context"
	"fmt"
	"io"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// StatusError is an error that has an HTTP status.
type StatusError struct {
	Code    int
	Message string
}

// Error implements error.
func (e *StatusError) Error() string { return e.Message }

// NewStatusError returns a StatusError.
func NewStatusError(code int, format string, args ...any) error {
	return &StatusError{Code: code, Message: fmt.Sprintf(format, args...)}
}

// RestartsParameter is a nodelet-specific query parameter that follows a log across container restarts, where the
// kubelet would end the response.
const RestartsParameter = "followRestarts"

// LogRequest selects the log of a container.
type LogRequest struct {
	Namespace, Pod, Container string
	Options                   corev1.PodLogOptions
	// FollowRestarts follows the log across container restarts.
	FollowRestarts bool
}

// KindApplication is the kind by which a request names all objects of a file.
const KindApplication = "Application"

// LogHistoryRequest selects the kept and the current logs of a pod, a workload or an application.
type LogHistoryRequest struct {
	// Kind is Pod, the kind of a workload, KindApplication, or "" for whatever has the name.
	Kind, Name string
	// Namespace may be empty. That means the default namespace for a pod or for a workload with a kind, and otherwise all namespaces.
	Namespace string
	// Options apply to each log. An empty Container selects all containers.
	Options corev1.PodLogOptions
}

// LogStream writes a log to w until the log ends or ctx is done. It calls flush whenever it has caught up.
type LogStream func(ctx context.Context, w io.Writer, flush func() error) error

// StreamKind is the type of a streaming request.
type StreamKind string

// The kinds of streams.
const (
	StreamExec        StreamKind = "exec"
	StreamAttach      StreamKind = "attach"
	StreamPortForward StreamKind = "portForward"
)

// WholeInputHeader is in the response to an exec whose input the runtime cannot cut off.
const WholeInputHeader = "Nodelet-Whole-Input"

// StreamRequest is an exec, attach or port-forward request.
type StreamRequest struct {
	Kind           StreamKind
	Namespace, Pod string
	// UID, if set, must match the pod's.
	UID       types.UID
	Container string
	Command   []string

	Stdin, Stdout, Stderr, TTY bool
	// Ports are the pod ports to forward, for clients that cannot send them on the stream.
	Ports []int32
}

// ShortenGraceRequest is the body of POST /delete/grace.
type ShortenGraceRequest struct {
	Pods []types.UID `json:"pods"`
	// GraceSeconds counts from now. It never extends a grace period.
	GraceSeconds int64 `json:"graceSeconds"`
}

// ShortenedGrace is the response of POST /delete/grace.
type ShortenedGrace struct {
	// NotDeleted are the pods of the request that exist, but are not being deleted.
	NotDeleted []types.UID `json:"notDeleted,omitempty"`
}

// CreatedJob is the response to a request to run a CronJob.
type CreatedJob struct {
	Name string `json:"name"`
	// Omitted lists the workload's containers that a command Job does not run.
	Omitted []string `json:"omitted,omitempty"`
}

// CommandRequest asks for a Job that runs one command in a copy of a workload's container.
type CommandRequest struct {
	// Job is the Job's name, which is generated if it is empty.
	Job string `json:"job,omitempty"`
	// Container is empty for the default container.
	Container string   `json:"container,omitempty"`
	Command   []string `json:"command"`
	apps.CommandOverrides
}

// UsageOptions select the parts of a usage summary that take time. Without any, only the working set of each pod is certain.
type UsageOptions struct {
	// Rates adds the CPU rates, which take a second to measure.
	Rates bool
	// Disk adds the disk usage of the pods, and implies Rates.
	Disk bool
}
