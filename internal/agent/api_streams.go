package agent

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/runtime"
)

// execPipesDir, in the run directory, has the pipes of the commands that the agent runs itself.
const execPipesDir = "exec"

// Stream implements server.Streams.
func (a api) Stream(ctx context.Context, q agentapi.StreamRequest) (target server.StreamTarget, err error) {
	report, started, found := a.Cache.Find(types.NamespacedName{Namespace: q.Namespace, Name: q.Pod})
	if !found || (q.UID != "" && q.UID != report.Pod.UID) {
		return target, agentapi.NewStatusError(http.StatusNotFound, "pod %q does not exist in namespace %q", q.Pod, q.Namespace)
	}
	if !started {
		return target, agentapi.NewStatusError(http.StatusBadRequest, "pod %q has not started yet%s", q.Pod, suspensionDetail(report))
	}
	var text string
	if target.Process, err = a.process(ctx, q, report); err == nil && target.Process == nil {
		if text, err = a.streamURL(ctx, q, report); err == nil {
			target.URL, err = url.Parse(text)
		}
	}
	if pod.ClassOf(err) == pod.ClassUnavailable {
		err = fmt.Errorf("cannot connect to pod %q: %w", q.Pod, RuntimeUnreachable(a.Endpoint))
	}
	return target, err
}

// process prepares a command with input and no terminal, whose input CRI could cut off. It returns nil for any other request.
func (a api) process(ctx context.Context, q agentapi.StreamRequest, report podsync.Report) (server.Process, error) {
	container, _ := report.Observed.Latest(q.Container)
	hasClass := ptr.Deref(report.Pod.Spec.RuntimeClassName, "") != ""
	if q.Kind != agentapi.StreamExec || !q.Stdin || q.TTY || hasClass || container.State != pod.StateRunning {
		return nil, nil //nolint:nilnil // CRI serves or refuses it
	}
	p, err := a.client.NewProcess(ctx, container.ID, q.Command, filepath.Join(a.StartupConfig.RunDirectory, execPipesDir))
	if p == nil {
		return nil, err
	}
	return p.Run, err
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
