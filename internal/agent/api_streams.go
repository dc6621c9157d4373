package agent

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/runtime"
)

// Stream implements server.Streams.
func (a api) Stream(ctx context.Context, q agentapi.StreamRequest) (*url.URL, error) {
	report, started, found := a.Cache.Find(types.NamespacedName{Namespace: q.Namespace, Name: q.Pod})
	if !found || (q.UID != "" && q.UID != report.Pod.UID) {
		return nil, agentapi.NewStatusError(http.StatusNotFound, "pod %q does not exist in namespace %q", q.Pod, q.Namespace)
	}
	if !started {
		return nil, agentapi.NewStatusError(http.StatusBadRequest, "pod %q has not started yet%s", q.Pod, suspensionDetail(report))
	}
	text, err := a.streamURL(ctx, q, report)
	if pod.ClassOf(err) == pod.ClassUnavailable {
		return nil, fmt.Errorf("cannot connect to pod %q: %w", q.Pod, RuntimeUnreachable(a.Endpoint))
	}
	if err != nil {
		return nil, err
	}
	return url.Parse(text)
}

// RuntimeUnreachable returns the error for a command that needs the container runtime while it is down.
func RuntimeUnreachable(endpoint string) error {
	return fmt.Errorf("the container runtime at %s is unreachable; start it, or diagnose it with sudo nodelet check", endpoint)
}

// suspensionDetail returns an error suffix that says why a pod is suspended or pending, and how to resume it, or "".
func suspensionDetail(report podsync.Report) string {
	switch {
	case report.Record.Suspension != nil:
		return ": " + report.Record.Suspension.Message
	case report.Status.Reason != "" && report.Status.Message != "":
		return ": " + report.Status.Message
	}
	return ""
}

func (a api) streamURL(ctx context.Context, q agentapi.StreamRequest, report podsync.Report) (string, error) {
	if q.Kind == agentapi.StreamPortForward {
		sandbox, _ := report.Observed.Newest()
		if !sandbox.Ready {
			return "", agentapi.NewStatusError(http.StatusBadRequest, "pod %q is not running%s", q.Pod, suspensionDetail(report))
		}
		return a.client.PortForward(ctx, sandbox.ID, q.Ports)
	}
	spec, kind := pod.Find(&report.Pod.Spec, q.Container)
	if kind == pod.KindUnknown {
		return "", agentapi.NewStatusError(http.StatusNotFound, "container %q not found in pod %q", q.Container, q.Pod)
	}
	container, _ := report.Observed.Latest(q.Container)
	if container.State != pod.StateRunning {
		return "", agentapi.NewStatusError(http.StatusBadRequest, "container %q in pod %q is not running%s",
			q.Container, q.Pod, suspensionDetail(report))
	}
	s := runtime.Streams{Stdin: q.Stdin, Stdout: q.Stdout, Stderr: q.Stderr, TTY: q.TTY}
	if q.Kind == agentapi.StreamExec {
		return a.client.Exec(ctx, container.ID, q.Command, s)
	}
	// The TTY setting is fixed when the container is created.
	s.TTY = spec.TTY
	s.Stderr = s.Stderr && !s.TTY
	return a.client.Attach(ctx, container.ID, s)
}
