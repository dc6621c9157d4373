package podworkers

import (
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// run is the snapshot of a pod that actions work with.
type run struct {
	deps     *Deps
	pod      *corev1.Pod
	specHash string
	observed pod.Observation
	record   pod.Record
}

func (w *worker) newRun(observed pod.Observation) run {
	return run{deps: w.deps, pod: w.sync.Pod(), specHash: w.specHash, observed: observed, record: w.sync.Record()}
}

// pull pulls the image of a container.
func (r run) pull(ctx context.Context, a plan.Action) *podsync.ActionResult {
	spec, _ := pod.Find(&r.pod.Spec, a.Container)
	image, err := r.deps.Runtime.PullImage(ctx, r.pod, spec, func() {
		r.deps.Sink.Event(r.pod, plan.Event{
			Container: a.Container, Type: corev1.EventTypeNormal, Reason: "Pulling", Message: fmt.Sprintf("Pulling image %q", a.Image),
		})
	})
	return &podsync.ActionResult{Action: a, Image: image, Err: err}
}

// acting records the start of an action; done records its end.
func (r run) acting(a plan.Action) (done func()) {
	if r.deps.Acting == nil {
		return func() {}
	}
	return r.deps.Acting(r.pod, a)
}

func (r run) volumes(ctx context.Context, op plan.Op) error {
	switch op {
	case plan.OpSetUpVolumes:
		return r.deps.Volumes.SetUp(ctx, r.pod)
	case plan.OpRefreshVolumes:
		return r.deps.Volumes.Refresh(ctx, r.pod)
	default:
		return r.deps.Volumes.TearDown(ctx, r.pod.UID)
	}
}

// resetEmptyDirs empties the volumes of a container if the action requires it.
func (r run) resetEmptyDirs(ctx context.Context, a plan.Action) error {
	if !a.ResetEmptyDirs || r.deps.ResetEmptyDir == nil {
		return nil
	}
	c, _ := pod.Find(&r.pod.Spec, a.Container)
	names, _ := pod.EmptyDirsToReset(r.pod, c)
	for _, name := range names {
		if err := r.deps.ResetEmptyDir(ctx, r.pod, name); err != nil {
			return err
		}
	}
	r.deps.Sink.Event(r.pod, plan.Event{
		Container: a.Container, Type: corev1.EventTypeNormal, Reason: "VolumesEmptied",
		Message: "Emptied the emptyDir volumes for the new container: " + strings.Join(names, ", "),
	})
	return nil
}

// stopSlack is the time that the runtime gets to stop a container, beyond its grace period.
const stopSlack = 30 * time.Second

// stop stops a container. It sends a custom stop signal itself, waits for the grace period, and then
// lets the runtime stop the container at once.
func (r run) stop(ctx context.Context, a plan.Action) error {
	grace := time.Duration(a.GraceSeconds) * time.Second
	if a.Signal != "" {
		if err := r.deps.Runtime.SignalContainer(ctx, a.ID, a.Signal, grace); err != nil {
			klog.V(1).InfoS("Cannot send a stop signal, the runtime sends its own", "pod", klog.KObj(r.pod), "container", a.Container,
				"signal", a.Signal, "err", err)
		} else {
			grace = 0
		}
	}
	ctx, done := context.WithTimeout(ctx, grace+stopSlack)
	defer done()
	return r.deps.Runtime.StopContainer(ctx, a.ID, grace)
}

// remove removes a container. The runtime stops one that runs, which may hang.
func (r run) remove(ctx context.Context, id string) error {
	if c, there := r.observed.ByID(id); there && c.Live() {
		bound, done := context.WithTimeout(ctx, stopSlack)
		defer done()
		ctx = bound
	}
	return r.deps.Runtime.RemoveContainer(ctx, id)
}

// killShim kills the shim of a sandbox. id names the sandbox or one of its containers.
func (r run) killShim(ctx context.Context, id string) error {
	if c, is := r.observed.ByID(id); is {
		return r.deps.Runtime.KillShim(ctx, c.SandboxID, c.ID)
	}
	return r.deps.Runtime.KillShim(ctx, id, "")
}

// killing records the Killing event.
func (r run) killing(a plan.Action) {
	if a.Message != "" {
		r.deps.Sink.Event(r.pod, plan.Event{Container: a.Container, Type: corev1.EventTypeNormal, Reason: "Killing", Message: a.Message})
	}
}

// hook runs a lifecycle hook.
func (r run) hook(ctx context.Context, a plan.Action) error {
	req := HookRequest{Pod: r.pod, ContainerID: a.ID, Address: plan.Address(r.pod, &r.record, r.deps.Settings.HostIPs)}
	req.Container, _ = pod.Find(&r.pod.Spec, a.Container)
	if req.Container == nil {
		req.Container = &corev1.Container{Name: a.Container}
	}
	if a.Op == plan.OpPostStart {
		req.Handler = pod.HookOf(req.Container, pod.PostStart)
	} else if inst, ok := r.observed.ByID(a.ID); ok {
		req.Handler = plan.PreStopOf(&r.pod.Spec, inst)
	}
	if req.Handler == nil {
		return nil // the spec does not have it any more
	}
	if req.Handler.Exec == nil {
		return r.deps.Hooks.Run(ctx, req)
	}
	return r.command(ctx, a, req)
}

// command runs an exec hook at most once: its outcome is unknown if the runtime disconnects. It checks the
// connection first, so pod.ClassUnavailable means that the hook has not started.
func (r run) command(ctx context.Context, a plan.Action, req HookRequest) error {
	look, done := context.WithTimeout(ctx, r.deps.CallTimeout)
	defer done()
	if _, err := r.deps.Runtime.Inspect(look, r.pod.UID); err != nil && ctx.Err() == nil {
		return pod.Errorf(pod.ClassUnavailable, "", "cannot begin the hook: %w", err)
	}
	err := r.deps.Hooks.Run(ctx, req)
	if pod.ClassOf(err) != pod.ClassUnavailable {
		return err
	}
	e := plan.Event{Container: a.Container, Type: corev1.EventTypeWarning, Reason: plan.ReasonPreStopFailed, Message: "PreStop"}
	if a.Op == plan.OpPostStart {
		e.Reason, e.Message = plan.ReasonPostStartFailed, "PostStart"
	}
	e.Message += " hook was cut off when the container runtime went away; it is not run again"
	r.deps.Sink.Event(r.pod, e)
	return pod.Errorf(pod.ClassCancelled, "", "cannot follow the hook: %w", err)
}

func (r run) createContainer(ctx context.Context, a plan.Action) error {
	if err := r.resetEmptyDirs(ctx, a); err != nil {
		return err
	}
	p := a.PodFor(r.pod)
	var sandbox pod.Sandbox
	for _, s := range r.observed.Sandboxes {
		if s.ID == a.ID {
			sandbox = s
		}
	}
	mounts, err := r.deps.Volumes.Mounts(ctx, p, a.Container, a.Attempt, sandbox.IPs)
	if err != nil {
		return err
	}
	return r.deps.Runtime.CreateContainer(ctx, ContainerRequest{
		Pod: p, Name: a.Container, Attempt: a.Attempt, Sandbox: sandbox,
		Image: a.Image, Mounts: mounts, SpecHash: r.specHash,
	})
}

func (r run) startContainer(ctx context.Context, a plan.Action) error {
	if err := r.resetEmptyDirs(ctx, a); err != nil {
		return err
	}
	return r.deps.Runtime.StartContainer(ctx, a.ID)
}
