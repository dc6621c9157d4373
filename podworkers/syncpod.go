package podworkers

import (
	"context"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// SyncPod moves the pod one step towards its desired state. The stages, in internal/podsync/plan/syncpod.go, are:
//
//  1. Kill the pod.
//  2. Create the sandbox.
//  3. Kill containers.
//  4. Start ephemeral containers.
//  5. Start init containers.
//  6. Start normal containers.
//
// Unlike the kubelet's, it does not block: it starts the actions that can run now, and their results trigger the next call.
func (w *worker) SyncPod(ctx context.Context) {
	for _, effect := range w.sync.Next(w.deps.Now()) {
		switch e := effect.(type) {
		case podsync.Event:
			w.deps.Sink.Event(w.sync.Pod(), e.Event)
		case podsync.Report:
			w.deps.Sink.Publish(e)
		case podsync.Probe:
			w.deps.Prober.Set(w.sync.Pod(), e.Targets, w.box)
		case podsync.Save:
			w.save(e)
		case podsync.StartWave:
			w.startWave(ctx, e)
		case podsync.CancelWave:
			w.cancelWave()
		case podsync.StartAction:
			w.startAction(ctx, e)
		case podsync.CancelAction:
			w.cancelActions[podsync.KeyOf(e.Action)]()
		case podsync.Delay:
			klog.InfoS("The runtime reports no effect of a wave, waiting", "pod", klog.KObj(w.sync.Pod()), "wave", e.Wave, "delay", e.After)
		case podsync.Wake:
			w.timer.Stop()
			if e.After >= 0 {
				w.timer.Reset(e.After)
			}
		}
	}
	if w.sync.Record().Phase >= pod.PhaseTerminated {
		w.deps.Ports.Release(w.sync.Pod().UID)
	}
}

// startWave runs the actions of a wave in a goroutine and then inspects the pod.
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

// begin records the start of a wave.
func (w *worker) begin(ctx context.Context, wave Wave) (in context.Context, end func([]plan.Result)) {
	if w.deps.Begin == nil {
		return ctx, func([]plan.Result) {}
	}
	return w.deps.Begin(ctx, wave)
}

// all runs the actions concurrently, except that containers start in order. A failure does not block the others.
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

// one dispatches an action to the runtime.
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
		return r.startContainer(ctx, a)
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
