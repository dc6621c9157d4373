package agentapi

import (
	"context"
	"fmt"
	"io"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// StatusError is an error that has an HTTP status.
type StatusError struct {
	Code    int
	Message string
}

// Error implements error.
func (e *StatusError) Error() string { return e.Message }

// Refuse returns a StatusError.
func Refuse(code int, format string, args ...any) error {
	return &StatusError{Code: code, Message: fmt.Sprintf(format, args...)}
}

// RestartsParameter is nodelet's own: a log that is followed goes on with the
// next instance of the container, where a kubelet ends the answer.
const RestartsParameter = "followRestarts"

// LogRequest asks for the log of a container.
type LogRequest struct {
	Namespace, Pod, Container string
	Options                   corev1.PodLogOptions
	// Restarts makes following go on across restarts of the container.
	Restarts bool
}

// LogStream writes a log to w, and calls flush when it has written all that there
// is for now. It ends with the log, or with ctx.
type LogStream func(ctx context.Context, w io.Writer, flush func() error) error

// StreamKind is what a client wants of a pod.
type StreamKind string

// The kinds of streams.
const (
	StreamExec        StreamKind = "exec"
	StreamAttach      StreamKind = "attach"
	StreamPortForward StreamKind = "portForward"
)

// StreamRequest asks for a connection into a pod.
type StreamRequest struct {
	Kind           StreamKind
	Namespace, Pod string
	// UID is the pod's, if it matters which one of that name.
	UID       types.UID
	Container string
	Command   []string

	Stdin, Stdout, Stderr, TTY bool
	// Ports are those of the pod, for clients that cannot say them later.
	Ports []int32
}
