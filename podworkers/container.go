package podworkers

import (
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

const (
	// stopTimeout is the time that the runtime gets to stop a container, beyond its grace period.
	stopTimeout = 30 * time.Second
	// signalDeliveryTime is how long a stop must have run before its signal counts as delivered. The error of a stop does not tell
	// whether the runtime had sent the signal before it became unavailable, but a runtime that is down fails at once.
	signalDeliveryTime = time.Second
)

// startContainers advances each container by one stage: pull the image, create, start, run the postStart hook.
func (s *podSync) startContainers(actions []Action) {
	for _, a := range actions {
		switch a.Op {
		case plan.OpPullImage:
			s.pullImage(a)
		case plan.OpCreateContainer:
			s.inParallel(a, s.createContainer)
		case plan.OpStartContainer:
			s.inSequence(a, s.startContainer) // pods rely on the order of their containers
		default:
			s.inBackground(a, s.runHook)
		}
	}
}

// killContainers advances each container by one stage: run the preStop hook, stop, kill if stopping fails, remove. Before a
// rollback, a check of the data comes before and after the stop.
func (s *podSync) killContainers(actions []Action) {
	for _, a := range actions {
		switch a.Op {
		case plan.OpCheckData:
			s.checkData(a)
		case plan.OpPreStop:
			s.inBackground(a, s.runHook)
		case plan.OpStopContainer:
			s.inBackground(a, s.stopContainer)
		case plan.OpKillContainer:
			s.inParallel(a, func(ctx context.Context, a Action) error { return s.config.Runtime.KillContainer(ctx, a.ID) })
		default:
			s.inParallel(a, s.removeContainer)
		}
	}
}

// pullImage queues a pull in the background.
func (s *podSync) pullImage(a Action) {
	container, _ := pod.Find(&s.pod.Spec, a.Container)
	if a.Early && container.ImagePullPolicy != corev1.PullNever {
		container = new(*container)
		container.ImagePullPolicy = pod.PullEarly
	}
	pull := &task{Action: a}
	pull.run = func(ctx context.Context) (err error) {
		pull.image, err = s.config.Runtime.PullImage(ctx, runtime.ImageRequest{Pod: s.pod, Container: container, Pulling: func() {
			s.config.Sink.Event(s.pod, normalEvent(a.Container, "Pulling", fmt.Sprintf("Pulling image %q", a.Image)))
		}})
		return err
	}
	s.background = append(s.background, pull)
}

func (s *podSync) createContainer(ctx context.Context, a Action) error {
	if err := s.resetEmptyDirs(ctx, a); err != nil {
		return err
	}
	r := runtime.ContainerRequest{Pod: a.PodFor(s.pod), Name: a.Container, Attempt: a.Attempt, ImageRef: a.Image, SpecHash: s.specHash}
	r.Sandbox = s.sandboxByID(a.ID)
	var err error
	if r.Mounts, err = s.config.Volumes.Mounts(ctx, r.Pod, r.Name, r.Attempt, r.Sandbox.IPs); err != nil {
		return err
	}
	_, err = s.config.Runtime.CreateContainer(ctx, r)
	return err
}

func (s *podSync) startContainer(ctx context.Context, a Action) error {
	if err := s.resetEmptyDirs(ctx, a); err != nil {
		return err
	}
	if err := s.resetNetworkFiles(ctx, a); err != nil {
		return err
	}
	return s.config.Runtime.StartContainer(ctx, a.ID)
}

// sandboxByID returns a sandbox of the pod, or the zero value.
func (s *podSync) sandboxByID(id string) runtime.Sandbox {
	for _, sandbox := range s.status.Sandboxes {
		if sandbox.ID == id {
			return sandbox
		}
	}
	return runtime.Sandbox{}
}

// resetNetworkFiles undoes the edits of /etc/hosts and /etc/resolv.conf if the action requires it.
func (s *podSync) resetNetworkFiles(ctx context.Context, a Action) error {
	container, _ := s.status.ByID(a.ID)
	sandbox := s.sandboxByID(container.SandboxID)
	if a.ResetResolvConf && s.config.ResetResolvConf != nil {
		s.config.ResetResolvConf(ctx, s.pod, sandbox.ID, sandbox.IPs)
	}
	if a.ResetHosts && s.config.ResetHosts != nil {
		return s.config.ResetHosts(ctx, s.pod, sandbox.IPs)
	}
	return nil
}

// resetEmptyDirs empties the volumes of a container if the action requires it.
func (s *podSync) resetEmptyDirs(ctx context.Context, a Action) error {
	if !a.ResetEmptyDirs || s.config.ResetEmptyDir == nil {
		return nil
	}
	c, _ := pod.Find(&s.pod.Spec, a.Container)
	names, _ := pod.EmptyDirsToReset(s.pod, c)
	for _, name := range names {
		if err := s.config.ResetEmptyDir(ctx, s.pod, name); err != nil {
			return err
		}
	}
	message := "Emptied the emptyDir volumes for the new container: " + strings.Join(names, ", ")
	s.config.Sink.Event(s.pod, normalEvent(a.Container, "VolumesEmptied", message))
	return nil
}

// stopContainer stops a container gracefully. It sends Action.Signal itself, because that field holds a custom stop signal
// that the runtime would not send.
func (s *podSync) stopContainer(ctx context.Context, a Action) error {
	began := s.config.Scheduler.Now()
	grace := time.Duration(a.GraceSeconds) * time.Second
	if a.Signal != "" {
		if err := s.config.Runtime.SignalContainer(ctx, a.ID, a.Signal, grace); err != nil {
			klog.V(1).InfoS("Cannot send a stop signal, the runtime sends its own", "pod", klog.KObj(s.pod), "container", a.Container,
				"signal", a.Signal, "err", err)
		} else {
			grace = 0 // SignalContainer has already waited for the grace period
		}
	}
	ctx, cancel := s.config.Scheduler.WithTimeout(ctx, grace+stopTimeout)
	defer cancel()
	err := s.config.Runtime.StopContainer(ctx, a.ID, grace)
	if pod.ClassOf(err) == pod.ClassUnavailable && s.config.Scheduler.Now().Sub(began) < signalDeliveryTime {
		return notDelivered(err)
	}
	return err
}

func notDelivered(err error) error {
	return pod.Errorf(pod.ClassUnavailable, "", "%w: %w", plan.ErrNotDelivered, err)
}

func (s *podSync) removeContainer(ctx context.Context, a Action) error {
	if c, ok := s.status.ByID(a.ID); ok && c.Live() { // the runtime stops the container first, which may hang
		var cancel context.CancelFunc
		ctx, cancel = s.config.Scheduler.WithTimeout(ctx, stopTimeout)
		defer cancel()
	}
	return s.config.Runtime.RemoveContainer(ctx, a.ID)
}

// runHook runs a postStart or preStop hook.
func (s *podSync) runHook(ctx context.Context, a Action) error {
	r := HookRequest{Pod: s.pod, ContainerID: a.ID, Address: plan.Address(s.pod, &s.podState, s.config.HostIPs())}
	if r.Container, _ = pod.Find(&s.pod.Spec, a.Container); r.Container == nil {
		r.Container = &corev1.Container{Name: a.Container}
	}
	if a.Op == plan.OpPostStart {
		r.Handler = pod.HookOf(r.Container, pod.PostStart)
	} else if c, ok := s.status.ByID(a.ID); ok {
		r.Handler = plan.PreStopOf(&s.pod.Spec, c)
	}
	switch {
	case r.Handler == nil: // the hook was removed from the spec
		return nil
	case r.Handler.Exec == nil:
		return s.config.Hooks.Run(ctx, r)
	}
	// The outcome of an exec hook is unknown if the runtime disconnects. The planner retries without a limit after
	// ClassUnavailable, so only this check of the connection, before the hook starts, may return that class.
	if _, err := s.inspect(ctx); err != nil && ctx.Err() == nil {
		return notDelivered(err)
	}
	err := s.config.Hooks.Run(ctx, r)
	if pod.ClassOf(err) != pod.ClassUnavailable {
		return err
	}
	if a.Op == plan.OpPostStart { // the planner reports what happens to a preStop hook
		s.config.Sink.Event(s.pod, hookWarning(a, "was interrupted because the container runtime became unavailable; it is not retried"))
	}
	return pod.Errorf(pod.ClassCancelled, "", "%w: %w", plan.ErrInterrupted, err)
}
