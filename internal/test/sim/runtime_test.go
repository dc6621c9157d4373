package sim

import (
	"cmp"
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

// modelRuntime adapts the node model to the runtime, volume and hook interfaces of the production workers and PLEG. Each
// method checks the invariants of its operation and then blocks on the model.
type modelRuntime struct {
	*scheduler
	a *agent
	m *nodeModel
	t *oracle
}

// actionCall is a worker's action in flight.
type actionCall struct {
	k       *worker
	action  plan.Action
	checked bool
}

func (r modelRuntime) onAction(p *corev1.Pod, a plan.Action) (done func()) {
	r.w.logf("%s: %v", p.UID, a)
	r.current.call = actionCall{k: r.a.workers[p.UID], action: a}
	return func() {}
}

// check applies checks to the current action, once, unless it is already cancelled.
func (r modelRuntime) check(ctx context.Context, checks ...func(*worker, plan.Action)) *worker {
	c := &r.current.call
	if ctx.Err() == nil && !c.checked {
		c.checked = true
		for _, check := range checks {
			check(c.k, c.action)
		}
	}
	return c.k
}

func (r modelRuntime) Inspect(ctx context.Context, uid types.UID) (observed pod.Observation, err error) {
	err = r.await(ctx, func(s *callScope, reply func(error)) {
		r.m.inspect(s, uid, func(o pod.Observation, err error) {
			observed = o
			reply(err)
		})
	})
	return observed, err
}

// workerRuntime passes the workers' inspections and stops to the PLEG, as the agent does.
type workerRuntime struct{ modelRuntime }

func (r workerRuntime) Inspect(ctx context.Context, uid types.UID) (pod.Observation, error) {
	observed, err := r.modelRuntime.Inspect(ctx, uid)
	if err == nil {
		r.a.pleg.Inspected(uid, observed)
	}
	return observed, err
}

func (r workerRuntime) StopContainer(ctx context.Context, id string, grace time.Duration) error {
	r.a.pleg.ExpectExit(id)
	return r.modelRuntime.StopContainer(ctx, id, grace)
}

func (r workerRuntime) StopSandbox(ctx context.Context, id string) error {
	r.a.pleg.ExpectExit(id)
	return r.modelRuntime.StopSandbox(ctx, id)
}

func (r modelRuntime) ListPods(ctx context.Context) (map[types.UID]pod.Observation, error) {
	var pods map[types.UID]pod.Observation
	began := r.Now()
	err := r.await(ctx, func(s *callScope, reply func(error)) {
		r.m.issue(s, request{op: "list pods", timeout: callTimeout, reply: reply, effect: func(_ *call, finish func(error)) {
			pods = r.m.list(began)
			finish(nil)
		}})
	})
	return pods, err
}

func (r modelRuntime) WatchEvents(ctx context.Context, handle func(pod.ContainerEvent)) error {
	if r.m.down {
		return callError(pod.ClassUnavailable, "watch events")
	}
	r.a.onEvent = handle
	defer func() { r.a.onEvent = nil }()
	return r.await(ctx, func(s *callScope, reply func(error)) {
		stream := &call{m: r.m, op: "watch events", release: func() {}, reply: reply}
		s.calls, r.m.calls = append(s.calls, stream), append(r.m.calls, stream)
	})
}

func (r modelRuntime) PullImage(ctx context.Context, req runtime.ImageRequest) (runtime.Image, error) {
	defer r.a.workers[req.Pod.UID].beginWork()()
	if id := pod.PinOf(req.Pod, req.Container.Name).ImageID; r.m.presentImages[buildOf(id)] {
		return runtime.Image{Ref: id, Present: true}, r.await(ctx, func(s *callScope, reply func(error)) { r.m.pullImage(s, req.Pod.UID, id, reply) })
	}
	return runtime.Image{Ref: imageIDPrefix + r.m.resolve(req.Container.Image)}, r.await(ctx, func(s *callScope, reply func(error)) {
		r.m.pullImage(s, req.Pod.UID, req.Container.Image, reply)
	})
}

func (r modelRuntime) CreateSandbox(ctx context.Context, req runtime.SandboxRequest) (string, error) {
	r.check(ctx, r.t.checkMayStart, r.t.checkCreateSandbox)
	return "", r.await(ctx, func(s *callScope, reply func(error)) { r.m.createSandbox(s, req.Pod, req.SpecHash, req.Attempt, reply) })
}

func (r modelRuntime) ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, _ pod.Resources) error {
	r.check(ctx, r.t.checkDecisionPersisted, r.t.checkSandboxObserved)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.resizeSandbox(s, p.UID, id, reply) })
}

func (r modelRuntime) StopSandbox(ctx context.Context, id string) error {
	k := r.check(ctx, r.t.checkDecisionPersisted, r.t.checkSandboxObserved, r.t.checkStopSandbox)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.stopSandbox(s, k.uid, id, reply) })
}

func (r modelRuntime) RemoveSandbox(ctx context.Context, id string) error {
	k := r.check(ctx, r.t.checkDecisionPersisted, r.t.checkSandboxObserved)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.removeSandbox(s, k.uid, id, reply) })
}

func (r modelRuntime) CreateContainer(ctx context.Context, req runtime.ContainerRequest) (string, error) {
	r.w.csi.checkCreateContainer(r.check(ctx, r.t.checkMayStart, r.t.checkCreateContainer))
	in, err := r.w.resolveInputs(req)
	if err != nil {
		return "", err
	}
	return "", r.await(ctx, func(s *callScope, reply func(error)) {
		r.m.createContainer(s, req, in, reply)
	})
}

func (r modelRuntime) StartContainer(ctx context.Context, id string) error {
	k := r.check(ctx, r.t.checkDecisionPersisted, r.t.checkMayStart, r.t.checkNoStartInDataCheck, r.t.checkContainerObserved, r.t.checkStartContainer)
	defer func() { k.starts = k.starts[1:] }()
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.startContainer(s, k.uid, id, reply) })
}

func (r modelRuntime) ResizeContainer(ctx context.Context, req runtime.ResizeRequest) error {
	r.check(ctx, r.t.checkDecisionPersisted, r.t.checkResize)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.resizeContainer(s, req, reply) })
}

func (r modelRuntime) SignalContainer(ctx context.Context, id, _ string, wait time.Duration) error {
	k := r.check(ctx, r.t.checkStopContainer)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.stopContainer(s, k.uid, id, wait, false, reply) })
}

func (r modelRuntime) StopContainer(ctx context.Context, id string, grace time.Duration) error {
	k := r.check(ctx, r.t.checkStopContainer)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.stopContainer(s, k.uid, id, grace, true, reply) })
}

func (r modelRuntime) KillContainer(ctx context.Context, id string) error {
	k := r.check(ctx, r.t.checkStopContainer)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.killContainer(s, k.uid, id, reply) })
}

func (r modelRuntime) KillShim(ctx context.Context, sandboxID, containerID string) error {
	check := r.t.checkStopContainer
	if containerID == "" {
		check = r.t.checkSandboxObserved
	}
	k := r.check(ctx, check)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.killShim(s, k.uid, cmp.Or(containerID, sandboxID), reply) })
}

func (r modelRuntime) RemoveContainer(ctx context.Context, id string) error {
	k := r.check(ctx, r.t.checkStopContainer)
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.removeContainer(s, k.uid, id, reply) })
}

// Run implements podworkers.Hooks.
func (r modelRuntime) Run(ctx context.Context, req podworkers.HookRequest) error {
	if ctx.Err() != nil {
		return callError(pod.ClassCancelled, "run a hook")
	}
	kind := pod.PostStart
	if req.Handler != pod.HookOf(req.Container, kind) {
		kind = pod.PreStop
	}
	return r.await(ctx, func(s *callScope, reply func(error)) { r.m.runHook(s, req.Pod.UID, req.ContainerID, kind, reply) })
}

// SetUp implements podworkers.Volumes.
func (r modelRuntime) SetUp(ctx context.Context, p *corev1.Pod) error {
	return r.setUp(ctx, p, r.w.csi.setUp)
}

func (r modelRuntime) Refresh(ctx context.Context, p *corev1.Pod) error { return r.setUp(ctx, p, nil) }

func (r modelRuntime) setUp(ctx context.Context, p *corev1.Pod, csi func(*callScope, types.UID, func(error))) error {
	if err := r.volumeCall(ctx, p.UID, csi); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) //nolint:forbidigo // the real volume manager must not race with a cancellation
	return cmp.Or(r.w.storage.setUp(ctx, p), r.w.objectNode.setUp(ctx, p), r.w.commands.setUp(p))
}

func (r modelRuntime) TearDown(ctx context.Context, uid types.UID) error {
	r.check(ctx, r.t.checkDecisionPersisted)
	if err := r.volumeCall(ctx, uid, r.w.csi.tearDown); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) //nolint:forbidigo // the real volume manager must not race with a cancellation
	return cmp.Or(r.w.storage.tearDown(ctx, uid), r.w.objectNode.tearDown(ctx, uid))
}

// volumeCall takes time, may fail, and calls the CSI driver if the simulation has one.
func (r modelRuntime) volumeCall(ctx context.Context, uid types.UID, csi func(*callScope, types.UID, func(error))) error {
	return r.await(ctx, func(s *callScope, reply func(error)) {
		r.a.after(r.w.between(0, 20*time.Millisecond), func() {
			switch {
			case r.w.chaos.volumeFails():
				reply(callError(pod.ClassUnknown, "change the volumes"))
			case r.w.csi != nil && csi != nil:
				csi(s, uid, reply)
			default:
				reply(nil)
			}
		})
	})
}

// The model has no files or host ports.

func (modelRuntime) Mounts(context.Context, *corev1.Pod, string, uint32, []string) ([]pod.Mount, error) {
	return nil, nil
}

func (modelRuntime) TerminationMessage(*corev1.Pod, pod.Container) string { return "" }
