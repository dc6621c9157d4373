package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/pod"
)

// pollPeriod is how often a followed group is checked for new pods.
const pollPeriod = time.Second

// Group returns the current pods of a workload, Service or selector. If final is set, no more pods will be added.
type Group func(ctx context.Context) (pods []*corev1.Pod, final bool, err error)

type containerKey struct {
	uid  types.UID
	name string
}

// follower follows the logs of a changing group of pods.
type follower struct {
	*Printer

	out     io.Writer
	ended   chan containerKey
	streams sync.WaitGroup
	active  map[containerKey]bool
	// lastContainerIDs holds, for each container, the latest container ID whose log was requested.
	lastContainerIDs map[containerKey]string
}

// FollowGroup streams the logs of a group's pods, including later ones, until the group is final and its logs have ended.
func (p *Printer) FollowGroup(ctx context.Context, group Group) error {
	f := &follower{
		Printer: p, out: &lineWriter{w: p.Stdout}, ended: make(chan containerKey),
		active: map[containerKey]bool{}, lastContainerIDs: map[containerKey]string{},
	}
	p.Stderr = &lineWriter{w: p.Stderr}
	ctx, cancel := context.WithCancel(ctx)
	defer f.streams.Wait()
	defer cancel()
	poll := time.NewTicker(pollPeriod)
	defer poll.Stop()
	for first := true; ; first = false {
		pods, final, err := group(ctx)
		if err == nil {
			err = f.update(ctx, pods, first)
		}
		if err != nil || final && len(f.active) == 0 {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case key := <-f.ended:
			delete(f.active, key)
		case <-poll.C:
		}
	}
}

// update starts a stream for each container that has started since the last call.
func (f *follower) update(ctx context.Context, pods []*corev1.Pod, first bool) error {
	request := f.Request
	if !first {
		request.Options.TailLines = nil // all lines of a later container are new
	}
	seen := map[containerKey]string{}
	var containerErr error
	for _, p := range pods {
		names, err := f.containers(p)
		containerErr = errors.Join(containerErr, err)
		for _, name := range names {
			key, status := containerKey{p.UID, name}, pod.StatusOf(&p.Status, name)
			before := f.lastContainerIDs[key]
			seen[key] = before
			started := status.State.Running != nil || status.State.Terminated != nil || status.LastTerminationState.Terminated != nil
			// A container that is created has its ID before it runs.
			if !started || status.ContainerID == before || before != "" && status.State.Waiting != nil {
				continue
			}
			seen[key] = status.ContainerID
			// A stream follows restarts itself, but ends when its pod is stopped.
			if f.active[key] || before != "" && status.State.Running == nil {
				continue
			}
			if len(f.active) >= f.MaxRequests {
				return f.tooManyLogsError()
			}
			f.start(ctx, key, f.log(p, name, request), p.Name)
		}
	}
	f.lastContainerIDs = seen
	if first && len(seen) == 0 { // during a rollout, only some pods may have the container
		return containerErr
	}
	return nil
}

func (f *follower) start(ctx context.Context, key containerKey, l log, pod string) {
	f.active[key] = true
	f.streams.Go(func() {
		if err := l.copyLines(ctx, f.out); err != nil && ctx.Err() == nil {
			fmt.Fprintln(f.Stderr, wrap.Labeled("Warning:", fmt.Sprintf("pod %s, container %s: %v", pod, key.name, err), f.StderrWidth))
		}
		select {
		case f.ended <- key:
		case <-ctx.Done():
		}
	})
}
