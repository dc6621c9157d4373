package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// pauseBound is how long a pod may take, beyond its grace, to be down when nothing
// goes wrong.
const pauseBound = 2 * time.Minute

// toggleStop stops a pod or starts it again, as its manifest says.
func (u *user) toggleStop(p *corev1.Pod) {
	if pod.Stopped(p) {
		delete(p.Annotations, pod.StoppedAnnotation)
		return
	}
	if p.Annotations == nil {
		p.Annotations = map[string]string{}
	}
	p.Annotations[pod.StoppedAnnotation] = pod.StoppedTrue
}

// pauseAsked notes that a pod is suspended, or is no longer, and looks later whether it
// is down.
func (t *truth) pauseAsked(k *worker, paused bool) {
	p := t.of(k.uid)
	p.pauses++
	p.paused = paused
	if !paused {
		p.resumed = t.w.now
		for _, w := range p.waits { // a resume clears the back-off, also of a container that was created before it
			*w = patience{charged: w.charged, boot: t.w.boots, vague: w.vague, more: true}
		}
		return
	}
	turn, grace := p.pauses, time.Duration(pod.GracePeriod(k.pod()))*time.Second
	began := t.w.now
	t.w.after(grace+pauseBound, func() {
		if p.pauses != turn || p.stop != nil || p.trouble >= began || !k.alive() {
			return
		}
		for _, c := range t.alive(k.uid) {
			if !c.intruder {
				t.w.violate("pause", "%s was paused %v ago, and %s runs", k.uid, grace+pauseBound, c.ID)
			}
		}
	})
}

// notPaused: nothing is made or started of a pod that is suspended.
func (t *truth) notPaused(k *worker, p *podTruth, a plan.Action) {
	if p.paused && k.rec().Suspension != nil {
		t.w.violate("pause", "%s: %v while it is paused", k.uid, a)
	}
}
