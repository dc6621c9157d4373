package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// runHook runs a hook whose command is a step: how long it takes and the code
// that it ends with.
func (m *machine) runHook(s *scope, uid types.UID, id string, kind pod.HookKind, reply func(error)) {
	c := &call{m: m, what: kind.String() + " of " + id, uid: uid, release: func() {}, reply: reply}
	s.calls, m.calls = append(s.calls, c), append(m.calls, c)
	inst := m.container(id)
	if inst == nil || !inst.alive {
		m.w.after(0, func() { c.answer(callError(pod.ClassNotFound, c.what)) })
		return
	}
	if m.down {
		m.w.after(0, func() { c.answer(callError(pod.ClassUnavailable, c.what)) })
		return
	}
	m.w.truth.hookBegins(inst, kind, c)
	step := parseStep(pod.HookOf(inst.spec, kind).Exec.Command[0])
	life := inst.life
	var look func()
	end := m.w.now + step.after
	look = func() {
		switch {
		case c.replied, c.gaveUp:
		case inst.life != life:
			c.answer(callError(pod.ClassUnknown, c.what+": its container ended"))
		case step.forever || m.w.now < end:
			m.w.after(200*time.Millisecond, look)
		case step.code != 0:
			c.answer(callError(pod.ClassUnknown, c.what+": it failed"))
		default:
			c.answer(nil)
		}
	}
	m.w.after(time.Millisecond, look)
}

// hookBegins: a hook of an instance begins once, whatever becomes of the
// agent.
func (t *truth) hookBegins(c *container, kind pod.HookKind, running *call) {
	r := c.run
	if r.hooks[kind] != nil && !r.unsaved {
		t.w.violate("hooks", "the %v hook of %s of %s begins a second time", kind, c.ID, c.uid)
	}
	if r.hooks == nil {
		r.hooks = map[pod.HookKind]*call{}
	}
	r.hooks[kind] = running
	// A disk that takes nothing does not hold up the end of a pod, so nobody will know of this.
	r.unsaved = r.unsaved || t.w.agent.workers[c.uid].failure != nil
	r.told = r.told || kind == pod.PreStop
}

// hookEnds: INV-26. A preStop hook ends with its grace, whatever the agent does
// meanwhile.
func (t *truth) hookEnds(id string, within time.Duration) {
	losses := t.losses
	t.w.after(within+time.Second, func() {
		if losses != t.losses {
			return // nobody knows of that grace any more
		}
		if c := t.w.machine.container(id); c != nil && c.run != nil && c.alive && c.run.hookRuns(pod.PreStop) {
			t.w.violate("INV-26", "the preStop hook of %s of %s runs on after its grace", c.ID, c.uid)
		}
	})
}

func (r *run) hookRuns(kind pod.HookKind) bool {
	return r.hooks[kind] != nil && !r.hooks[kind].replied && !r.hooks[kind].gaveUp
}

// afterHook: the stop signal comes after the preStop hook, which runs
// where there is the time for it.
func (t *truth) afterHook(k *worker, a plan.Action, c *container) {
	if c.intruder || pod.HookOf(c.spec, pod.PreStop) == nil {
		return
	}
	if c.run.hookRuns(pod.PreStop) {
		t.w.violate("hooks", "%s: %v while its preStop hook runs", k.uid, a)
	}
	known := k.rec().Containers[a.Container].PreStop.ContainerID == c.ID
	seen, _ := k.input.Observed.ByID(c.ID)
	if c.run.hooks[pod.PreStop] == nil && !known && a.GraceSeconds > 3 && seen.State == pod.StateRunning && !t.newerExists(k, c) {
		t.w.violate("hooks", "%s: %v, and its preStop hook never ran", k.uid, a)
	}
}

// afterPostStart: a container is started when the postStart hooks before it
// have ended.
func (t *truth) afterPostStart(k *worker, a plan.Action) {
	order := map[string]int{}
	visit(&k.input.Pod.Spec, func(c *corev1.Container, _ *string) { order[c.Name] = len(order) + 1 })
	if kind := pod.KindOf(&k.input.Pod.Spec, a.Container); kind == pod.KindEphemeral || kind == pod.KindInit {
		return
	}
	for _, other := range t.alive(k.uid) {
		if other.run.hookRuns(pod.PostStart) && order[other.Name] < order[a.Container] && pod.KindOf(&k.input.Pod.Spec, a.Container) == pod.KindNormal {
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
