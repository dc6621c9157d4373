package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// runHook runs a lifecycle hook, whose command gives its duration and exit code. See parseRunScript.
func (m *nodeModel) runHook(s *callScope, uid types.UID, id string, kind pod.HookKind, reply func(error)) {
	c := &call{m: m, op: hookName(kind) + " of " + id, uid: uid, release: func() {}, reply: reply}
	s.calls, m.calls = append(s.calls, c), append(m.calls, c)
	inst := m.container(id)
	if inst == nil || !inst.alive {
		m.w.after(0, func() { c.respond(callError(pod.ClassNotFound, c.op)) })
		return
	}
	if m.down {
		m.w.after(0, func() { c.respond(callError(pod.ClassUnavailable, c.op)) })
		return
	}
	m.w.oracle.checkHookStart(inst, kind, c)
	step := parseRunScript(pod.HookOf(inst.spec, kind).Exec.Command[0])
	generation := inst.generation
	var poll func()
	end := m.w.now + step.after
	poll = func() {
		switch {
		case c.replied, c.aborted:
		case inst.generation != generation:
			c.respond(callError(pod.ClassUnknown, c.op+": its container exited"))
		case step.forever || m.w.now < end:
			m.w.after(200*time.Millisecond, poll)
		case step.code != 0:
			c.respond(callError(pod.ClassUnknown, c.op+": it failed"))
		default:
			c.respond(nil)
		}
	}
	m.w.after(time.Millisecond, poll)
}

// checkHookStart checks that a hook runs once per container instance, even across agent restarts. Only a preStop hook that may have
// been interrupted runs a second time (INV-5).
func (t *oracle) checkHookStart(c *container, kind pod.HookKind, running *call) {
	r := c.run
	mayRepeat := kind == pod.PreStop && r.preStopRuns == 1 && r.preStopInterrupted(t.w)
	if r.hooks[kind] != nil && !r.hookUnsaved && !mayRepeat {
		t.w.violate("hooks", "the %s hook of %s of %s begins once too often", hookName(kind), c.ID, c.uid)
	}
	if kind == pod.PreStop {
		r.preStopRuns, r.preStopGeneration = r.preStopRuns+1, t.w.agentGeneration
		t.checkHookDeadline(t.w.agent.workers[c.uid], c, running)
	}
	if r.hooks == nil {
		r.hooks = map[pod.HookKind]*call{}
	}
	r.hooks[kind] = running
	// Termination proceeds on a full disk, so the next agent may not know that the hook ran.
	r.hookUnsaved = r.hookUnsaved || t.w.agent.workers[c.uid].flushErr != nil
	r.stopping = r.stopping || kind == pod.PreStop
}

// preStopInterrupted reports whether the agent cannot know the result of the last run of the preStop hook.
func (r *run) preStopInterrupted(w *simulation) bool {
	return !r.preStopDoneStored && (r.preStopGeneration != w.agentGeneration || r.hooks[pod.PreStop].aborted)
}

// checkHookDeadline checks that a run of a preStop hook ends with its grace period and the extra seconds of its container (INV-26).
// The worker's own deadline applies only if it is the earlier one.
func (t *oracle) checkHookDeadline(k *worker, c *container, hook *call) {
	grace := time.Duration(pod.GracePeriod(k.pod())) * time.Second
	if stop := t.pod(k.uid).stop; stop != nil {
		grace = max(grace, stop.deadline-t.w.now) // a deletion can override the pod's grace period
	}
	if until := k.rec().Containers[c.Name].PreStop.Until; !until.IsZero() {
		grace = min(grace, until.Until(t.w.timestamp()))
	}
	losses := t.stateLosses
	t.w.after(grace+plan.MinimumGracePeriod+2*time.Second, func() {
		if losses != t.stateLosses {
			return // the deadline was lost with the state file
		}
		if c.alive && !hook.replied && !hook.aborted {
			t.w.violate("INV-26", "the preStop hook of %s of %s outlives the grace period", c.ID, c.uid)
		}
	})
}

func (r *run) hookRunning(kind pod.HookKind) bool {
	return r.hooks[kind] != nil && !r.hooks[kind].replied && !r.hooks[kind].aborted
}

// checkPreStopRan checks that the preStop hook precedes the stop signal, if the grace period leaves time for it.
func (t *oracle) checkPreStopRan(k *worker, a plan.Action, c *container) {
	if c.createdExternally || pod.HookOf(c.spec, pod.PreStop) == nil {
		return
	}
	until := k.rec().Containers[a.Container].PreStop.Until
	if isOverdue := !until.IsZero() && until.Until(t.w.timestamp()) <= 0; c.run.hookRunning(pod.PreStop) && !isOverdue {
		t.w.violate("hooks", "%s: %v while its preStop hook runs and has time left", k.uid, a)
	}
	known := k.rec().Containers[a.Container].PreStop.ContainerID == c.ID
	seen, _ := k.input.Observed.ByID(c.ID)
	if c.run.hooks[pod.PreStop] == nil && !known && a.GraceSeconds > 3 && seen.State == pod.StateRunning && !t.newerExists(k, c) {
		t.w.violate("hooks", "%s: %v, and its preStop hook never ran", k.uid, a)
	}
}

// checkPostStartOrder checks that a container starts only after the postStart hooks of earlier containers have returned.
func (t *oracle) checkPostStartOrder(k *worker, a plan.Action) {
	order := map[string]int{}
	visitContainers(&k.input.Pod.Spec, func(c *corev1.Container, _ *string) { order[c.Name] = len(order) + 1 })
	if kind := pod.KindOf(&k.input.Pod.Spec, a.Container); kind == pod.KindEphemeral || kind == pod.KindInit {
		return
	}
	for _, other := range t.runningContainers(k.uid) {
		if other.run.hookRunning(pod.PostStart) && order[other.Name] < order[a.Container] && pod.KindOf(&k.input.Pod.Spec, a.Container) == pod.KindNormal {
			t.w.violate("hooks", "%s: %v while the postStart hook of %s runs", k.uid, a, other.Name)
		}
	}
}

func (u *user) hooks(c *corev1.Container) {
	w := u.w
	hook := func(steps []string) *corev1.LifecycleHandler {
		return &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{pick(w, steps)}}}
	}
	if w.chance(0.15) {
		c.Lifecycle = &corev1.Lifecycle{PostStart: hook([]string{"100ms:0", "2s:0", "15s:0", "1s:1"})}
	}
	if w.chance(0.2) {
		if c.Lifecycle == nil {
			c.Lifecycle = &corev1.Lifecycle{}
		}
		c.Lifecycle.PreStop = hook([]string{"100ms:0", "2s:0", "12s:0", "forever", "1s:1"})
	}
}

func hookName(kind pod.HookKind) string {
	if kind == pod.PostStart {
		return "PostStart"
	}
	return "PreStop"
}
