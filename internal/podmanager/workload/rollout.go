package workload

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
)

// unverifiedHistory is how many unverified revisions, with which no pod has been available, are remembered although no
// pod has them. A power failure can undo the latest update of a pod, and bring such a revision back.
const unverifiedHistory = 10

// Rollout is the stored state of a workload's rollouts. Revisions are named by [RevisionOf].
type Rollout struct {
	// Current is the template of the last verified revision that reached all pods, and Replicas their number.
	Current  *corev1.PodTemplateSpec `json:"current,omitempty"`
	Replicas int                     `json:"replicas,omitempty"`
	// Unverified lists the revisions that have never been available. The revisions of pods that predate this state are
	// not listed, so those pods count as working.
	Unverified []string `json:"unproven,omitempty"`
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
	// Failed means that the revision crashed or missed the progress deadline before any pod was available with it. No
	// further pod is then updated, even if the failed one is removed.
	Failed bool `json:"failed,omitempty"`
	// Postponed means that the revision could not start when it was last checked. A restarted agent checks again.
	Postponed bool `json:"-"`
	// FailedPod is the pod that caused a rollback. Unless it is empty, the target is the current revision.
	FailedPod string `json:"failedPod,omitempty"`
	// RecordedEvents lists the reasons of the rollout's events, so that a restarted agent does not repeat them.
	RecordedEvents []string `json:"recorded,omitempty"`
}

// IsVerified reports whether a revision counts as working. See [Rollout.Unverified].
func (r *Rollout) IsVerified(id string) bool { return !slices.Contains(r.Unverified, id) }

func (r *reconciler) verified(id string) bool { return r.rollout.IsVerified(id) }

func (r *reconciler) markVerified(id string) {
	r.rollout.Unverified = slices.DeleteFunc(r.rollout.Unverified, func(other string) bool { return other == id })
}

// onTrial reports whether a revision has never been available, while the current one has.
func (r *reconciler) onTrial(id string) bool { return !r.verified(id) && r.verified(r.current.id) }

// trackRevisions finds the current and the target revision, and starts a rollout if another revision is declared.
func (r *reconciler) trackRevisions() {
	rollout := r.rollout
	if rollout.Current == nil {
		r.initCurrent()
	}
	r.current = r.in.revision(rollout.Current)
	r.migrateIDs()
	r.trackUnverified()
	if rollout.Declared != r.declared.id {
		// A new rollout forgets the deadline, the failure and the rollback of the previous one.
		*rollout = Rollout{
			Current:    rollout.Current,
			Replicas:   rollout.Replicas,
			Unverified: rollout.Unverified,
			Declared:   r.declared.id,
			Update:     r.declared.id != r.current.id,
		}
	}
	r.target = r.declared
	if rollout.FailedPod != "" {
		r.target = r.current
	}
}

// initCurrent chooses the current revision of a workload that has no stored one.
func (r *reconciler) initCurrent() {
	// Pods can predate the state. The lowest ordinal is the last to be updated, so it has the oldest revision.
	for _, rep := range r.regular {
		if rep.exists {
			r.rollout.Current = templateFrom(rep.Pod)
			r.rollout.Replicas = len(r.in.OwnedPods)
			return
		}
	}
	r.rollout.Current = r.declared.spec
	r.rollout.Unverified = []string{r.declared.id}
}

// trackUnverified lists a new declared revision as unverified, and forgets old entries that no pod has.
func (r *reconciler) trackUnverified() {
	var unverified []string
	for i, id := range r.rollout.Unverified {
		recent := i >= len(r.rollout.Unverified)-unverifiedHistory
		if recent || r.inUse(id) {
			unverified = append(unverified, id)
		}
	}
	// A revision that is in use and not listed has been verified, so a revert to it needs no new trial.
	if !r.inUse(r.declared.id) && !slices.Contains(unverified, r.declared.id) {
		unverified = append(unverified, r.declared.id)
	}
	r.rollout.Unverified = unverified
}

// inUse reports whether a revision is the current one or that of a pod.
func (r *reconciler) inUse(id string) bool {
	return id == r.current.id || id == r.surge.revision || r.anyRegular(func(rep *replica) bool { return rep.revision == id })
}

// migrateIDs completes the revision IDs that an earlier release stored without the part for labels.
func (r *reconciler) migrateIDs() {
	known := []string{r.declared.id, r.current.id}
	for _, rep := range r.all() {
		known = append(known, rep.revision)
	}
	migrate := func(id string) string {
		if i := slices.IndexFunc(known, func(full string) bool { return withoutLabels(full) == id }); i >= 0 {
			return known[i]
		}
		return id
	}
	r.rollout.Declared = migrate(r.rollout.Declared)
	r.rollout.Unverified = slices.Clone(r.rollout.Unverified) // the input shares the slice
	for i, id := range r.rollout.Unverified {
		r.rollout.Unverified[i] = migrate(id)
	}
}

// observe finds the available pods, and marks their revisions as verified.
func (r *reconciler) observe() {
	for _, rep := range r.all() {
		if !rep.RunsCurrentSpec {
			continue // its status says nothing about its revision
		}
		// A label change restarts nothing, so the target works as well as the pod's revision, even if no pod is ready.
		if !r.verified(r.target.id) && r.verified(rep.revision) && r.onlyLabelsDiffer(rep) {
			r.markVerified(r.target.id)
		}
		rep.available = rep.ready() && r.wasReadyFor(rep, r.minReadyFor(rep))
		if rep.available {
			r.markVerified(rep.revision)
		}
	}
}

// minReadyFor returns how long a pod must be ready to be available. The pod that verifies an update also waits for a
// stabilization period, because its availability lets the rollout take down working pods.
func (r *reconciler) minReadyFor(rep *replica) time.Duration {
	if r.verified(rep.revision) || rep.revision == r.current.id {
		return r.minReady
	}
	return max(r.minReady, minready.StabilizationPeriod(rep.StartLatency))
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
	rolledOut := allUpdated && r.allRegular(isAvailable) && !rollout.Failed

	// A pod that fails later does not reopen a complete rollout, but scaling does.
	if stillComplete := rollout.Complete && rollout.Replicas == r.replicas; !stillComplete {
		rollout.Complete = rolledOut && r.stabilized()
	}

	if r.paused {
		return
	}
	// A verified target becomes current even if some pod never becomes available. Otherwise that pod would let a later
	// rollback restore an ancient revision.
	if rolledOut || (allUpdated && r.verified(r.target.id)) {
		r.current = r.target
		rollout.Current = r.target.spec
		rollout.Replicas = r.replicas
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
	case !r.onTrial(r.target.id) || r.anyRegular(r.updated):
		r.rollout.Postponed = false
	case r.anyRegular(isPostponed):
		r.rollout.Postponed = true
	}
}
