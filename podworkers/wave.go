package podworkers

import (
	"context"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// startWave runs the actions of a wave and inspects the pod, in a goroutine of its own that
// answers once.
func (w *worker) startWave(ctx context.Context, e podsync.StartWave) {
	if e.SaveFirst {
		w.store()
	}
	r := w.newRun(e.Observed)
	ctx, end := w.begin(ctx, Wave{Pod: r.pod, Phase: r.record.Phase, Actions: e.Actions})
	actions, cancel := context.WithCancel(ctx)
	w.cancelWave = cancel
	go func() {
		var out podsync.WaveResult
		var storeErr error
		if e.SaveFirst {
			storeErr = r.deps.Store.Sync(r.pod.UID)
			w.results <- saved(r.pod, r.record, storeErr)
		}
		if storeErr == nil || r.record.Phase != pod.PhaseSyncing {
			out.Results = r.all(actions, e.Actions)
		}
		out.Ended = time.Now()
		look, done := context.WithTimeout(ctx, w.deps.CallTimeout)
		defer done()
		out.Observed, out.InspectErr = w.deps.Runtime.Inspect(look, r.pod.UID)
		end(out.Results)
		w.results <- podsync.News{Wave: &out}
	}()
}

// startAction runs one action in the background.
func (w *worker) startAction(ctx context.Context, e podsync.StartAction) {
	key, r := podsync.KeyOf(e.Action), w.newRun(e.Observed)
	if e.Timeout > 0 {
		ctx, w.cancelActions[key] = context.WithTimeout(ctx, e.Timeout)
	} else {
		ctx, w.cancelActions[key] = context.WithCancel(ctx)
	}
	if e.Action.Op == plan.OpPullImage {
		go func() { w.results <- podsync.News{Action: r.pull(ctx, e.Action)} }()
		return
	}
	ctx, end := w.begin(ctx, Wave{Pod: r.pod, Phase: r.record.Phase, Actions: []plan.Action{e.Action}, Background: true, Beside: true})
	go func() {
		err := r.one(ctx, e.Action)
		end([]plan.Result{{Action: e.Action, Err: err}})
		w.results <- podsync.News{Action: &podsync.ActionResult{Action: e.Action, Err: err, Ended: time.Now()}}
	}()
}

// begin tells of a wave that begins.
func (w *worker) begin(ctx context.Context, wave Wave) (in context.Context, end func([]plan.Result)) {
	if w.deps.Begin == nil {
		return ctx, func([]plan.Result) {}
	}
	return w.deps.Begin(ctx, wave)
}

// run is what actions need to know.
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

// all runs the actions side by side; starts run one after another, in order. A
// failed one does not hold up the others.
func (r run) all(ctx context.Context, actions []plan.Action) []plan.Result {
	results := make([]plan.Result, len(actions))
	var wait sync.WaitGroup
	var starts []int
	for i, a := range actions {
		if a.Op == plan.OpStartContainer {
			starts = append(starts, i)
			continue
		}
		wait.Go(func() { results[i] = plan.Result{Action: a, Err: r.one(ctx, a)} })
	}
	for _, i := range starts {
		results[i] = plan.Result{Action: actions[i], Err: r.one(ctx, actions[i])}
	}
	wait.Wait()
	return results
}

// one runs one action.
func (r run) one(ctx context.Context, a plan.Action) error {
	klog.V(4).InfoS("Acting", "pod", klog.KObj(r.pod), "action", a.String())
	defer r.acting(a)()
	rt := r.deps.Runtime
	switch a.Op {
	case plan.OpSetUpVolumes, plan.OpRefreshVolumes, plan.OpTearDownVolumes:
		return r.volumes(ctx, a.Op)
	case plan.OpCreateSandbox:
		if err := r.deps.Ports.Claim(ctx, r.pod); err != nil {
			return err
		}
		return rt.CreateSandbox(ctx, r.pod, r.specHash, a.Attempt)
	case plan.OpStopSandbox:
		return rt.StopSandbox(ctx, a.ID)
	case plan.OpRemoveSandbox:
		return rt.RemoveSandbox(ctx, a.ID)
	case plan.OpCreateContainer:
		return r.createContainer(ctx, a)
	case plan.OpStartContainer:
		return rt.StartContainer(ctx, a.ID)
	case plan.OpPostStart, plan.OpPreStop:
		r.killing(a)
		return r.hook(ctx, a)
	case plan.OpStopContainer:
		r.killing(a)
		return r.stop(ctx, a)
	case plan.OpKillContainer:
		r.killing(a)
		return rt.KillContainer(ctx, a.ID)
	case plan.OpKillShim:
		r.killing(a)
		return r.killShim(ctx, a.ID)
	case plan.OpRemoveContainer:
		return r.remove(ctx, a.ID)
	case plan.OpResizeSandbox:
		return rt.ResizeSandbox(ctx, r.pod, a.ID, a.Resources)
	case plan.OpResizeContainer:
		return rt.ResizeContainer(ctx, ResizeRequest{Pod: r.pod, Name: a.Container, ID: a.ID, Resource: a.Resource, Shrinks: a.Shrinks})
	case plan.OpPullImage:
		panic("a pull is not part of a wave")
	}
	panic("unknown operation " + a.Op.String())
}

// acting tells of an action that begins, and returns what tells of its end.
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

// stopSlack is what the runtime gets to end a container, beyond the grace of that. Its
// other calls may take longer, but nobody is to wait that long for what has ended.
const stopSlack = 30 * time.Second

// stop stops a container. One whose signal the runtime does not know gets it from
// us, and the runtime's own with the least of time when the grace is over.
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

// killShim ends the shim of a sandbox, which is named by itself or by a container in it.
func (r run) killShim(ctx context.Context, id string) error {
	if c, is := r.observed.ByID(id); is {
		return r.deps.Runtime.KillShim(ctx, c.SandboxID, c.ID)
	}
	return r.deps.Runtime.KillShim(ctx, id, "")
}

// killing tells that the end of a container begins.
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

// command runs a hook that needs the runtime. When that goes away meanwhile nobody knows
// what became of the command, so it is not sent twice; hence we see first that it is
// there: an error of pod.ClassUnavailable means that the hook has not begun.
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
