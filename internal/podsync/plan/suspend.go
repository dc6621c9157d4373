package plan

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// RequestSuspend returns the record with a suspension merged in, or with the suspension over
// when req is nil. As with a stop, the grace only shrinks, so repeating a request
// changes nothing.
func RequestSuspend(rec pod.Record, p *corev1.Pod, req *pod.SuspendRequest, now pod.Timestamp) pod.Record {
	if req == nil {
		return resume(rec)
	}
	grace := pod.GracePeriod(p)
	if req.GraceSeconds != nil {
		grace = *req.GraceSeconds
	}
	grace = max(grace, 1)
	suspension := pod.Suspension{RequestedAt: now, GraceSeconds: grace, Deadline: now.Add(seconds(grace))}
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

// resume ends a suspension. That the containers ended is not their own doing, so none of
// them is delayed for it.
func resume(rec pod.Record) pod.Record {
	if rec.Suspension == nil {
		return rec
	}
	rec = rec.Clone()
	rec.Suspension = nil
	for name, cr := range rec.Containers {
		if cr.Exit != nil {
			cr.Backoff = pod.Backoff{Charged: cr.Exit.ContainerID}
			rec.SetContainer(name, cr)
		}
	}
	return rec
}

// suspend plans for a pod that is not to run for now: everything stops as at its end,
// and nothing is started. What has no policy to run again has ended for good, and
// when nothing else is left so has the pod (INV-7).
func (b *builder) suspend() {
	p := b.rec.Suspension
	b.rec.Resizing = nil
	if newest, there := b.Observed.Newest(); there {
		b.rec.Sandbox.Announced = newest.ID // that it is replaced is no news
	}
	if !b.rec.Restart.Over() {
		giveUp(b.ownRestart(), "the pod is suspended", b.Now)
	}
	b.interrupt()
	if b.stopContainers(p.Deadline, "") || b.removeCreated() || b.stopSandboxes() {
		b.wait("", p.Reason, p.Message)
		return
	}
	if !b.worthSandbox() {
		b.rec = RequestStop(b.rec, b.Pod, pod.StopRequest{Reason: p.Reason, Message: p.Message, Disrupts: p.Disrupts}, b.Now)
		b.beginTermination()
		return
	}
	b.wait("", p.Reason, p.Message)
}

// interrupt notes that what runs is stopped for no reason of its own: however it ends,
// it comes back, unless its policy is Never. Of two with one name the newest counts.
func (b *builder) interrupt() {
	for _, inst := range slices.Backward(b.Observed.Containers) {
		c, kind := pod.Find(&b.Pod.Spec, inst.Name)
		if inst.Live() && kind != pod.KindEphemeral && c != nil && pod.RestartPolicy(&b.Pod.Spec, c) != corev1.RestartPolicyNever {
			b.markReplaced(c, inst)
		}
	}
}
