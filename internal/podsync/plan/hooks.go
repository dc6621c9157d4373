package plan

import (
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Event reasons for failed lifecycle hooks.
const (
	ReasonPostStartFailed = "FailedPostStartHook"
	ReasonPreStopFailed   = "FailedPreStopHook"
)

// markPostStartPending records the pending postStart hook before the container starts, so that a restarted agent knows
// whether the hook still has to run.
func (b *builder) markPostStartPending(c *corev1.Container, inst pod.Container) {
	if pod.HookOf(c, pod.PostStart) == nil {
		return
	}
	cr := b.rec.Container(c.Name)
	cr.PostStart = pod.HookRun{ContainerID: inst.ID, Stage: pod.HookPending}
	b.rec.SetContainer(c.Name, cr)
	b.postStartBlocker = c.Name
}

// runPostStart plans the postStart hook of a running instance. Later containers do not start until it has finished.
func (b *builder) runPostStart(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if !cr.PostStartPending(c, inst.ID) {
		return
	}
	h := &cr.PostStart
	if wasInterrupted(h) {
		// A previous agent started the hook and its result is unknown. Assuming success is safer than running it twice.
		h.Stage = pod.HookDone
		b.rec.SetContainer(c.Name, cr)
		b.recordEvent(c.Name, corev1.EventTypeWarning, ReasonPostStartFailed,
			"PostStart hook was interrupted when nodelet exited, and is not run again")
		return
	}
	b.postStartBlocker = c.Name
	b.setWaiting(c.Name, "PostStartHook", "its postStart hook has not finished yet")
	if b.tryStartHook(h) {
		b.rec.SetContainer(c.Name, cr)
		b.addBackground(Action{Op: OpPostStart, Container: c.Name, ID: inst.ID})
	}
}

// wasInterrupted reports whether a hook has started, and this agent process will not get its result.
func wasInterrupted(h *pod.HookRun) bool { return h.Stage == pod.HookStarted && !h.Mine }

// tryStartHook marks a hook as started by this agent process. After the runtime was unavailable, it returns
// false until the retry time.
func (b *builder) tryStartHook(h *pod.HookRun) bool {
	if retryAt := h.Again; h.Stage < pod.HookStarted && retryAt.Until(b.Now) > 0 {
		b.requeueAt(retryAt)
		return false
	}
	h.Stage, h.Mine = pod.HookStarted, true
	return true
}

// runPreStop plans the preStop hook of an instance. It returns whether the hook is in progress, the grace period that
// remains for the stop signal, and the message for the Killing event unless the hook has recorded it.
//
// The hook and the signal share one grace period (INV-5). When it expires, the hook counts as done and the signal follows; see
// [Plan.Background]. resumePreStop has already reset an interrupted hook if it may run again.
func (b *builder) runPreStop(c pod.Container, grace time.Duration, message string) (pending bool, remaining time.Duration, event string) {
	cr := b.rec.Container(c.Name)
	if cr.PreStop.ContainerID != c.ID && !b.shouldRunPreStop(c, grace) {
		return false, grace, message
	}
	h := &cr.PreStop
	if h.ContainerID != c.ID {
		*h = pod.HookRun{ContainerID: c.ID, Stage: pod.HookPending, Until: b.Now.Add(grace)}
	}
	h.Until = pod.Earliest(h.Until, b.Now.Add(grace))
	remaining = h.Until.Until(b.Now)
	switch {
	case h.Stage >= pod.HookDone:
	case wasInterrupted(h):
		h.Stage = pod.HookDone
		b.recordEvent(c.Name, corev1.EventTypeWarning, ReasonPreStopFailed,
			"PreStop hook was interrupted, and is not run again")
	case remaining <= 0:
		h.Stage = pod.HookDone
		b.recordEvent(c.Name, corev1.EventTypeWarning, ReasonPreStopFailed,
			"PreStop hook did not finish within the grace period")
	default:
		pending = true
		b.requeueAt(h.Until)
		if isRetry := !h.Again.IsZero(); isRetry {
			message = "" // the first attempt recorded the event
		}
		if b.tryStartHook(h) {
			b.addBackground(Action{Op: OpPreStop, Container: c.Name, ID: c.ID, Message: message})
		}
	}
	b.rec.SetContainer(c.Name, cr)
	return pending, remaining, ""
}

// shouldRunPreStop reports whether to run the preStop hook of an instance. Among duplicates, only the newest runs it.
func (b *builder) shouldRunPreStop(c pod.Container, grace time.Duration) bool {
	if grace <= 0 || c.State != pod.StateRunning || PreStopOf(&b.Pod.Spec, c) == nil {
		return false
	}
	newest, _ := b.Observed.Latest(c.Name)
	return newest.ID == c.ID
}

// PreStopOf returns the preStop hook of an instance. It falls back to the copy stored on the instance if the container
// was removed from the spec or changed by a SidecarSet.
func PreStopOf(spec *corev1.PodSpec, c pod.Container) *corev1.LifecycleHandler {
	if desired, _ := pod.Find(spec, c.Name); desired != nil && (!pod.Injected(desired) || pod.SameHash(c.Hash, pod.ContainerHash(desired))) {
		return pod.HookOf(desired, pod.PreStop)
	}
	return pod.DecodeHandler(c.PreStop)
}

// applyHook records the result of a hook. A cancelled hook is not run again. If the runtime was unavailable, the hook
// is retried and the container does not fail. A preStop hook that lost the runtime counts as interrupted, as after an agent restart.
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
	case r.Action.Op == OpPreStop && errors.Is(r.Err, ErrInterrupted):
		h.Stage, h.Mine = pod.HookStarted, false
	case class == pod.ClassUnavailable:
		h.Stage, h.Again = pod.HookPending, now.Add(retryInitial)
	case class != pod.ClassNone && class != pod.ClassCancelled && r.Action.Op == OpPostStart:
		h.Stage, h.Message = pod.HookFailed, r.Err.Error()
	}
	return cr
}

// InterruptHook returns the record after agent shutdown interrupted a hook; runtimes kill an exec whose caller has
// gone. A container with an unfinished postStart hook is not in service yet, so it is replaced and the hook runs again.
// With restart policy Never it is kept, and the next agent treats the hook's result as unknown, as after a crash.
func InterruptHook(rec pod.Record, p *corev1.Pod, a Action) (updated pod.Record, replaced bool) {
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
