package plan

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons of events about hooks that did not end well.
const (
	ReasonPostStartFailed = "FailedPostStartHook"
	ReasonPreStopFailed   = "FailedPreStopHook"
)

// owePostStart remembers, before an instance is started, that its postStart hook
// has to run: an agent that comes later could not tell whether it did.
func (b *builder) owePostStart(c *corev1.Container, inst pod.Container) {
	if pod.HookOf(c, pod.PostStart) == nil {
		return
	}
	cr := b.rec.Container(c.Name)
	cr.PostStart = pod.HookRun{ContainerID: inst.ID, Stage: pod.HookOwed}
	b.rec.SetContainer(c.Name, cr)
	b.blocker = c.Name
}

// postStart plans the postStart hook of a running instance. Until it has ended
// no other container is started.
func (b *builder) postStart(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if !cr.PostStartPending(c, inst.ID) {
		return
	}
	h := &cr.PostStart
	if h.Stage == pod.HookBegun && !h.Mine {
		// It began once, and whether it did its work is not known: to run it twice is
		// worse than to trust that it did.
		h.Stage = pod.HookDone
		b.rec.SetContainer(c.Name, cr)
		b.event(c.Name, corev1.EventTypeWarning, ReasonPostStartFailed,
			"PostStart hook was cut off when nodelet ended; it is not run again")
		return
	}
	b.blocker = c.Name
	b.wait(c.Name, "PostStartHook", "its postStart hook has not ended yet")
	if b.mayBegin(h) {
		b.rec.SetContainer(c.Name, cr)
		b.background(Action{Op: OpPostStart, Container: c.Name, ID: inst.ID})
	}
}

// mayBegin reports whether a hook is to run now, and notes that it has begun then. When
// the runtime was away it is tried again after a while.
func (b *builder) mayBegin(h *pod.HookRun) bool {
	if h.Stage < pod.HookBegun && h.Again.Until(b.Now) > 0 {
		b.wake(h.Again)
		return false
	}
	h.Stage, h.Mine = pod.HookBegun, true
	return true
}

// preStop plans the preStop hook of an instance that is to end within grace. It
// returns busy while the hook is running, and else what is left of the grace for
// the stop signal, and what is still to be told. Hook and signal share one grace,
// which only gets shorter (INV-5); when it is used up the hook is ended.
// A hook that an earlier agent began is not run again.
func (b *builder) preStop(c pod.Container, grace time.Duration, message string) (busy bool, left time.Duration, tell string) {
	cr := b.rec.Container(c.Name)
	if cr.PreStop.ContainerID != c.ID && !b.mayPreStop(c, grace) {
		return false, grace, message
	}
	h := &cr.PreStop
	if h.ContainerID != c.ID {
		*h = pod.HookRun{ContainerID: c.ID, Stage: pod.HookOwed, Until: b.Now.Add(grace)}
	}
	h.Until = pod.Earliest(h.Until, b.Now.Add(grace))
	left = h.Until.Until(b.Now)
	switch {
	case h.Stage >= pod.HookDone:
	case h.Stage == pod.HookBegun && !h.Mine:
		h.Stage = pod.HookDone
		b.event(c.Name, corev1.EventTypeWarning, ReasonPreStopFailed, "PreStop hook was cut off when nodelet ended; it is not run again")
	case left <= 0:
		h.Stage = pod.HookDone
		b.event(c.Name, corev1.EventTypeWarning, ReasonPreStopFailed, "PreStop hook did not end within the grace period and was ended")
	default:
		busy = true
		b.wake(h.Until)
		if !h.Again.IsZero() {
			message = "" // it was told the first time
		}
		if b.mayBegin(h) {
			b.background(Action{Op: OpPreStop, Container: c.Name, ID: c.ID, Message: message})
		}
	}
	b.rec.SetContainer(c.Name, cr)
	return busy, left, ""
}

// mayPreStop reports whether the preStop hook of an instance is to run. Where
// there are two of one name, only the newest one's is: the other should not be
// there at all.
func (b *builder) mayPreStop(c pod.Container, grace time.Duration) bool {
	if grace <= 0 || c.State != pod.StateRunning || PreStopOf(&b.Pod.Spec, c) == nil {
		return false
	}
	newest, _ := b.Observed.Latest(c.Name)
	return newest.ID == c.ID
}

// PreStopOf returns the preStop hook of an instance. It carries its own, in case its definition leaves the spec: the
// container was removed, or a SidecarSet changed it.
func PreStopOf(spec *corev1.PodSpec, c pod.Container) *corev1.LifecycleHandler {
	if known, _ := pod.Find(spec, c.Name); known != nil && (!pod.Injected(known) || pod.SameHash(c.Hash, pod.ContainerHash(known))) {
		return pod.HookOf(known, pod.PreStop)
	}
	return pod.DecodeHandler(c.PreStop)
}

// applyHook notes how a hook ended. One that was given up is not run again, and one that
// could not begin since the runtime is away is no failure of the container.
func applyHook(cr pod.ContainerRecord, r Result, now pod.Timestamp) pod.ContainerRecord {
	h := &cr.PreStop
	if r.Action.Op == OpPostStart {
		h = &cr.PostStart
	}
	if h.ContainerID != r.Action.ID {
		return cr
	}
	h.Stage = pod.HookDone
	switch class := pod.ClassOf(r.Err); {
	case class == pod.ClassUnavailable:
		h.Stage, h.Again = pod.HookOwed, now.Add(retryInitial)
	case class != pod.ClassNone && class != pod.ClassCancelled && r.Action.Op == OpPostStart:
		h.Stage, h.Message = pod.HookFailed, r.Err.Error()
	}
	return cr
}

// CutOff returns the record after the agent ended a hook since it leaves. No runtime lets a
// command go on whose caller has gone. A container whose postStart hook did not do its work is
// not in service yet, so another instance takes its place, with a hook of its own. Under
// Never none does, and the next agent goes on as after a crash: there it is not known
// whether the hook had ended.
func CutOff(rec pod.Record, p *corev1.Pod, a Action) (after pod.Record, replaced bool) {
	c, _ := pod.Find(&p.Spec, a.Container)
	cr := rec.Container(a.Container)
	if a.Op != OpPostStart || c == nil || cr.PostStart.ContainerID != a.ID || pod.RestartPolicy(&p.Spec, c) == corev1.RestartPolicyNever {
		return rec, false
	}
	cr.Replacing = a.ID
	rec = rec.Clone()
	rec.SetContainer(a.Container, cr)
	return rec, true
}
