package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// suspendBound is how long a suspension may exceed the grace period without faults.
const suspendBound = 2 * time.Minute

// toggleStop adds or removes the annotation that stops a pod.
func (u *user) toggleStop(p *corev1.Pod) {
	if pod.Stopped(p) {
		delete(p.Annotations, pod.StoppedAnnotation)
		return
	}
	if p.Annotations == nil {
		p.Annotations = map[string]string{}
	}
	p.Annotations[pod.StoppedAnnotation] = pod.StoppedTrue
	u.everStopped[pod.KeyOf(p)] = true
}

// onSuspendRequest records a suspend or resume request, and schedules a check that a suspended pod has stopped.
func (t *oracle) onSuspendRequest(k *worker, suspended bool) {
	p := t.pod(k.uid)
	p.suspendRequests++
	p.suspended = suspended
	if !suspended {
		p.resumed = t.w.now
		for _, w := range p.backoffs { // a resume clears the back-off, also of a container that was created before it
			*w = backoffModel{lastCounted: w.lastCounted, boot: t.w.boots, uncertain: w.uncertain, mayBeLonger: true}
		}
		return
	}
	t.checkSuspensionRequested(p)
	seq, grace := p.suspendRequests, time.Duration(pod.GracePeriod(k.pod()))*time.Second
	began := t.w.now
	t.w.after(grace+suspendBound, func() {
		if p.suspendRequests != seq || p.stop != nil || p.faultsUntil >= began || !k.alive() {
			return
		}
		for _, c := range t.runningContainers(k.uid) {
			if !c.createdExternally {
				t.w.violate("suspension", "%s was suspended %v ago, but %s still runs", k.uid, grace+suspendBound, c.ID)
			}
		}
	})
}

// checkNotSuspended checks that nothing is created or started for a suspended pod.
func (t *oracle) checkNotSuspended(k *worker, p *podOracle, a plan.Action) {
	if p.suspended && k.rec().Suspension != nil {
		t.w.violate("suspension", "%s: %v while it is suspended", k.uid, a)
	}
}
