package agent

import (
	"context"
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
		return nil, agentapi.NewStatusError(http.StatusBadRequest, "pod %q has not started yet", q.Pod)
	}
	text, err := a.streamURL(ctx, q, report)
	if err != nil {
		return nil, err
	}
	return url.Parse(text)
}

func (a api) streamURL(ctx context.Context, q agentapi.StreamRequest, report podsync.Report) (string, error) {
	if q.Kind == agentapi.StreamPortForward {
		sandbox, _ := report.Observed.Newest()
		if !sandbox.Ready {
			return "", agentapi.NewStatusError(http.StatusBadRequest, "pod %q is not running", q.Pod)
		}
		return a.client.PortForward(ctx, sandbox.ID, q.Ports)
	}
	spec, kind := pod.Find(&report.Pod.Spec, q.Container)
	if kind == pod.KindUnknown {
		return "", agentapi.NewStatusError(http.StatusNotFound, "container %q not found in pod %q", q.Container, q.Pod)
	}
	inst, _ := report.Observed.Latest(q.Container)
	if inst.State != pod.StateRunning {
		return "", agentapi.NewStatusError(http.StatusBadRequest, "container %q in pod %q is not running", q.Container, q.Pod)
	}
	s := runtime.Streams{Stdin: q.Stdin, Stdout: q.Stdout, Stderr: q.Stderr, TTY: q.TTY}
	if q.Kind == agentapi.StreamExec {
		return a.client.Exec(ctx, inst.ID, q.Command, s)
	}
	// The TTY setting is fixed when the container is created.
	s.TTY = spec.TTY
	s.Stderr = s.Stderr && !s.TTY
	return a.client.Attach(ctx, inst.ID, s)
}
