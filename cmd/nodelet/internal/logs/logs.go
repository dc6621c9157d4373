// Package logs prints the container logs of a pod or of a group of pods.
package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// Printer prints logs.
type Printer struct {
	// Open requests a log from the agent.
	Open func(context.Context, agentapi.LogRequest) (io.ReadCloser, error)
	// Request has the options for all logs. The Printer fills in the pod and the container.
	Request agentapi.LogRequest
	// Container is the name of the container, or empty for each pod's default one.
	Container             string
	AllContainers, Prefix bool
	// Sidecars, if set, chooses the containers unless Container is set.
	Sidecars func(pod *corev1.Pod, all bool) ([]string, error)
	// MaxRequests limits the logs that are followed at once.
	MaxRequests    int
	Stdout, Stderr io.Writer
	// StderrWidth is the width of the terminal behind Stderr, or 0.
	StderrWidth int

	notePrinted bool // the choice of a container was reported
}

// containers returns the names of the selected containers of a pod.
func (p *Printer) containers(pod *corev1.Pod) ([]string, error) {
	if p.Sidecars != nil && p.Container == "" {
		return p.Sidecars(pod, p.AllContainers)
	}
	if p.AllContainers {
		return target.Containers(pod), nil
	}
	name, note, err := target.Container(pod, p.Container)
	if err != nil {
		return nil, err
	}
	if note != "" && !p.notePrinted {
		p.notePrinted = true
		fmt.Fprintln(p.Stderr, note)
	}
	return []string{name}, nil
}

func (p *Printer) log(pod *corev1.Pod, container string, r agentapi.LogRequest) log {
	r.Namespace, r.Pod, r.Container = pod.Namespace, pod.Name, container
	l := log{open: p.Open, request: r}
	if p.Prefix {
		l.prefix = fmt.Sprintf("[pod/%s/%s] ", pod.Name, container)
	}
	return l
}

// Print prints the logs of pods one after another. A log that fails does not hide the others.
func (p *Printer) Print(ctx context.Context, pods []*corev1.Pod) error {
	logs, failed := p.logsOf(pods)
	if len(logs) == 1 {
		return errors.Join(failed, logs[0].copy(ctx, p.Stdout))
	}
	for _, l := range logs {
		failed = errors.Join(failed, l.copyLines(ctx, p.Stdout)) // the last line of a log may have no newline
		if ctx.Err() != nil {
			break
		}
	}
	return failed
}

// FollowPod streams the logs of one pod until they end.
func (p *Printer) FollowPod(ctx context.Context, pod *corev1.Pod) error {
	logs, err := p.logsOf([]*corev1.Pod{pod})
	switch {
	case err != nil:
		return err
	case len(logs) == 1:
		return logs[0].copy(ctx, p.Stdout)
	case len(logs) > p.MaxRequests:
		return p.tooManyLogsError()
	}
	shared := &lineWriter{w: p.Stdout}
	failed := make([]error, len(logs))
	var all sync.WaitGroup
	for i, l := range logs {
		all.Go(func() { failed[i] = l.copyLines(ctx, shared) })
	}
	all.Wait()
	return errors.Join(failed...)
}

func (p *Printer) logsOf(pods []*corev1.Pod) (logs []log, failed error) {
	for _, pod := range pods {
		names, err := p.containers(pod)
		failed = errors.Join(failed, err)
		for _, name := range names {
			logs = append(logs, p.log(pod, name, p.Request))
		}
	}
	return logs, failed
}

func (p *Printer) tooManyLogsError() error {
	return fmt.Errorf("cannot follow more than %d logs at once; raise --max-log-requests", p.MaxRequests)
}
