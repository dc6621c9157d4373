package plan

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// RequestSuspend returns the record with a suspension merged in. A nil request resumes the pod. As in [RequestStop],
// the grace period can only shrink, so the call is idempotent. Disrupts sets the DisruptionTarget condition.
func RequestSuspend(rec pod.Record, p *corev1.Pod, req *pod.SuspendRequest, now pod.Timestamp) pod.Record {
	if req == nil {
		return resume(rec)
	}
	grace := ptr.Deref(req.GraceSeconds, pod.GracePeriod(p))
	grace = max(grace, 1)
	suspension := pod.Suspension{RequestedAt: now, GraceSeconds: grace, Deadline: now.Add(seconds(grace)), GracePending: true}
	if old := rec.Suspension; old != nil {
		suspension = *old
		if grace < old.GraceSeconds {
			suspension.GraceSeconds = grace
			suspension.Deadline = pod.Earliest(old.Deadline, now.Add(seconds(grace)))
		}
	}
	suspension.Reason, suspension.Message, suspension.Disrupts = req.Reason, req.Message, req.Disrupts
	rec.Suspension = &suspension
	return rec
}

// resume clears the suspension, and the restart back-off, because the containers did not crash.
func resume(rec pod.Record) pod.Record {
	if rec.Suspension == nil {
		return rec
	}
	rec = rec.Clone()
	rec.Suspension = nil
	for name, cr := range rec.Containers {
		if cr.Exit != nil {
			cr.Backoff = pod.Backoff{Charged: cr.Exit.ContainerID} // this exit causes no delay
			rec.SetContainer(name, cr)
		}
	}
	return rec
}

// suspend stops the containers and the sandbox in termination order, and starts nothing. If no container could be
// restarted on resume, or if the suspension interrupts a Job, the pod terminates (INV-7).
func (b *builder) suspend() {
	p := b.rec.Suspension
	b.rec.Resizing = nil
	if newest, found := b.Observed.Newest(); found {
		b.rec.Sandbox.Announced = newest.ID // suppress the SandboxChanged event on resume
	}
	if !b.rec.Restart.Finished() {
		abortRestart(b.mutableRestart(), "the pod is suspended", b.Now)
	}
	if b.rec.Outcome == nil && b.interruptsJob() {
		// This is stored before the stop signal, because a program may answer the signal with exit code 0.
		b.rec.Outcome = &pod.Outcome{Phase: corev1.PodFailed, Reason: p.Reason, Message: p.Message}
		if pod.IsMaintenance(p.Reason) && !pod.FromCluster(b.Pod) { // the suspension's message promises that the pod starts again
			b.rec.Outcome.Message = "A drain or a shutdown stopped the pod before it had finished"
		}
	}
	b.markAllForReplacement()
	if b.stopContainers(b.suspensionDeadline(), "") || b.removeCreated() || b.stopSandboxes() {
		b.setWaiting("", p.Reason, p.Message)
		return
	}
	switch {
	case b.rec.Outcome == nil && b.shouldCreateSandbox():
		b.setWaiting("", p.Reason, p.Message)
	case b.rec.Outcome == nil && pod.FromJob(b.Pod):
		b.finishPod() // its work had ended before the suspension, so its exit codes count
	default:
		b.rec = RequestStop(b.rec, b.Pod, pod.StopRequest{Reason: p.Reason, Message: p.Message, Disrupts: p.Disrupts}, b.Now)
		b.beginTermination()
	}
}

// interruptsJob reports whether the suspension fails the unfinished pod of a Job. A container with the restart policy Never
// cannot resume its work. Other containers could, but their restarts count against the Job's backoffLimit, so a drain or a
// shutdown has the pod replaced. A cluster pod does resume, because its cluster may be unreachable after the reboot.
func (b *builder) interruptsJob() bool {
	if !pod.FromJob(b.Pod) {
		return false
	}
	spec := &b.Pod.Spec
	replaces := pod.IsMaintenance(b.rec.Suspension.Reason) && !pod.FromCluster(b.Pod)
	for _, inst := range b.Observed.Containers {
		c, kind := pod.Find(spec, inst.Name)
		doesWork := kind == pod.KindInit || kind == pod.KindNormal && !pod.JobSidecars(spec)[inst.Name]
		if inst.Live() && doesWork && (replaces || pod.RestartPolicy(spec, c) == corev1.RestartPolicyNever) {
			return true
		}
	}
	return replaces && b.shouldCreateSandbox()
}

// markAllForReplacement makes all live containers restart regardless of their exit codes, unless their restart policy
// is Never. Among duplicates, the newest instance is marked.
func (b *builder) markAllForReplacement() {
	for _, inst := range slices.Backward(b.Observed.Containers) {
		c, kind := pod.Find(&b.Pod.Spec, inst.Name)
		if inst.Live() && kind != pod.KindEphemeral && c != nil && pod.RestartPolicy(&b.Pod.Spec, c) != corev1.RestartPolicyNever {
			b.markForReplacement(c, inst)
		}
	}
}
