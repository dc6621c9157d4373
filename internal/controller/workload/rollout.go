package workload

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// Rollout is the stored state of a workload's rollouts. Revisions are named by [RevisionOf].
type Rollout struct {
	// Current is the template of the last verified revision that reached all pods, and Replicas their number.
	Current  *corev1.PodTemplateSpec `json:"current,omitempty"`
	Replicas int                     `json:"replicas,omitempty"`
	// History judges the revisions. Templates has the templates of the proven ones, except Current.
	History   revision.History                   `json:"history,omitzero"`
	Templates map[string]*corev1.PodTemplateSpec `json:"templates,omitempty"`
	earlierRollout

	// Declared is the revision of the latest rollout, which the remaining fields describe.
	Declared string `json:"declared,omitempty"`
	// Complete means that all pods have been available with the target since the number of replicas last changed.
	Complete bool `json:"complete,omitempty"`
	// Update means that the rollout replaces another revision. It only selects the reported reason.
	Update bool `json:"-"`
	// Started is the start of the progress deadline, zero while the deadline is not running.
	Started pod.Timestamp `json:"started,omitzero"`
	// Tried means that a regular pod has received the revision.
	Tried bool `json:"tried,omitempty"`
	// InPlace means that the rollout needed a surge pod and could not have one.
	InPlace bool `json:"inPlace,omitempty"`
	// Postponed means that the revision could not start when it was last checked. A restarted agent checks again.
	Postponed bool `json:"-"`
	// RecordedEvents lists the reasons of the rollout's events, so that a restarted agent does not repeat them.
	RecordedEvents []string `json:"recorded,omitempty"`
}

// verified reports whether a template is that of a revision with which a pod has been available, and which has not failed since.
func (r *reconciler) verified(id string) bool { return r.rollout.History.IsProven(id) }

// isUnverifiedUpdate reports whether a template has never been available, while another one has.
func (r *reconciler) isUnverifiedUpdate(id string) bool {
	return !r.verified(id) && r.verified(r.good.id)
}

// failed reports whether the declared revision has failed.
func (r *reconciler) failed() bool { return r.rollout.History.Failure != nil }

// startsFromGood reports whether the good revision stands in for it.
func (r *reconciler) startsFromGood() bool { return r.rollout.History.StartsFromGood() }

// needsGoodRevision reports whether the good revision stands in for the declared one, or that waits for a Helm hook.
func (r *reconciler) needsGoodRevision() bool { return r.startsFromGood() || r.awaitsHook }

// startRollout forgets the deadline and the events of the previous rollout.
func (r *reconciler) startRollout() {
	*r.rollout = Rollout{
		Current:   r.rollout.Current,
		Replicas:  r.rollout.Replicas,
		History:   r.rollout.History,
		Templates: r.rollout.Templates,
		Declared:  r.declared.id,
		Update:    r.declared.id != r.current.id,
	}
}

// observe finds the available pods.
func (r *reconciler) observe() {
	for _, rep := range r.all() {
		rep.available = rep.RunsCurrentSpec && rep.ready() && r.wasReadyFor(rep, r.minReadyFor(rep))
	}
}

// minReadyFor returns how long a pod must be ready to be available. The pod that verifies an update also waits for a
// stabilization period, because its availability lets the rollout take down working pods.
func (r *reconciler) minReadyFor(rep *replica) time.Duration {
	known := r.verified(rep.revision) || rep.revision == r.current.id
	if known && !r.rollout.History.ActionFor(rep.Pod.Name, "", revision.Reached).Unproven {
		return r.minReady
	}
	return r.trialPeriod(rep)
}

// trialPeriod returns how long a pod must be ready to make its revision good. A pod that has lost a sidecar stays ready until
// its probes have had the time to fail.
func (r *reconciler) trialPeriod(rep *replica) time.Duration {
	period := minready.StabilizationPeriod(rep.StartLatency)
	good := r.rollout.History.Newest()
	if _, lost := good.Sets.Changes(rep.Sets); len(lost) > 0 && rep.revision == good.Template {
		var longest time.Duration
		for c := range pod.Containers(&apis.Default(rep.Pod).Spec) {
			if probe := c.ReadinessProbe; probe != nil {
				longest = max(longest, time.Duration(probe.FailureThreshold)*time.Duration(probe.PeriodSeconds)*time.Second)
			}
		}
		period += longest
	}
	return max(r.minReady, period)
}

// wasReadyFor reports whether a pod is confirmed to have been ready for the given time. If not, it schedules the
// reconcile or the inspection that can confirm it.
func (r *reconciler) wasReadyFor(rep *replica, wait time.Duration) bool {
	readiness := minready.Readiness{Pod: pod.KeyOf(rep.Pod), ReadySince: rep.ReadySince, InspectedAt: rep.InspectedAt}
	return r.out.WasReadyFor(readiness, wait, r.in.Now)
}

// trackCompletion completes the rollout and advances the current revision.
func (r *reconciler) trackCompletion() {
	rollout := r.rollout
	allUpdated := r.allRegular(r.updated)
	// Without replicas, all are updated and available. Scaling to zero must not complete a failed rollout.
	rolledOut := allUpdated && r.allRegular(isAvailable) && !r.failed() && !r.awaitsHook

	// A pod that fails later does not reopen a complete rollout, but scaling does.
	if stillComplete := rollout.Complete && rollout.Replicas == r.replicas; !stillComplete {
		rollout.Complete = rolledOut && r.stabilized()
	}

	if r.paused {
		return
	}
	// A verified target becomes current even if some pod never becomes available. One that no pod has run does not.
	if rolledOut || (allUpdated && r.verified(r.target.id)) {
		rollout.Replicas = r.replicas
		if !r.isUnverifiedUpdate(r.target.id) {
			r.setCurrent(r.target)
		}
	}
}

// stabilized reports whether some pod has been ready for a stabilization period, and schedules the next check if not.
// The first revision becomes available without that period, so a program that crashes at startup would otherwise
// complete its rollout.
func (r *reconciler) stabilized() bool {
	if r.replicas == 0 {
		return true
	}
	return r.anyRegular(func(rep *replica) bool { return r.wasReadyFor(rep, minready.StabilizationPeriod(rep.StartLatency)) })
}

// trackPostponement records that a target on trial cannot start, until a regular pod receives it. That outlasts the pod
// that waited for the target, so that deleting the pod brings it back with a revision that can start.
func (r *reconciler) trackPostponement() {
	switch {
	case !r.isUnverifiedUpdate(r.target.id) || r.anyRegular(r.updated):
		r.rollout.Postponed = false
	case r.anyRegular(isPostponed):
		r.rollout.Postponed = true
	}
}
