package workload

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
	"nodelet.dev/nodelet/internal/podsync/plan"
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
	Complete bool   `json:"complete,omitempty"`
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
	// FailedPod is the pod that caused a rollback.
	FailedPod string `json:"failedPod,omitempty"`
	// RecordedEvents lists the reasons of the rollout's events, so that a restarted agent does not repeat them.
	RecordedEvents []string `json:"recorded,omitempty"`
}

func (r *replicas) unverified(id string) bool { return slices.Contains(r.state.Unverified, id) }

func (r *replicas) markVerified(id string) {
	r.state.Unverified = slices.DeleteFunc(r.state.Unverified, func(other string) bool { return other == id })
}

// trackRevisions finds the current and the target revision, and starts a rollout if another revision is declared.
func (r *replicas) trackRevisions() {
	state := r.state
	if state.Current == nil {
		state.Current = r.declared.spec
		// Pods can predate the state. The lowest ordinal is the last to be updated.
		if i := slices.IndexFunc(r.regular, func(s *replica) bool { return s.exists }); i >= 0 {
			state.Current, state.Replicas = templateFrom(r.regular[i].Pod), len(r.in.OwnedPods)
		} else {
			state.Unverified = []string{r.declared.id}
		}
	}
	r.current = r.in.revision(state.Current)
	r.migrateIDs()
	inUse := func(id string) bool {
		return id == r.current.id || id == r.surge.revision || slices.ContainsFunc(r.regular, func(s *replica) bool { return s.revision == id })
	}
	var unverified []string
	for i, id := range state.Unverified {
		if i >= len(state.Unverified)-unverifiedHistory || inUse(id) {
			unverified = append(unverified, id)
		}
	}
	if !inUse(r.declared.id) && !slices.Contains(unverified, r.declared.id) {
		unverified = append(unverified, r.declared.id)
	}
	if state.Declared != r.declared.id {
		*state = Rollout{Current: state.Current, Replicas: state.Replicas, Declared: r.declared.id, Update: r.declared.id != r.current.id}
	}
	state.Unverified, r.target = unverified, r.declared
	if state.FailedPod != "" {
		r.target = r.current
	}
}

// migrateIDs completes the revision IDs that an earlier release stored.
func (r *replicas) migrateIDs() {
	known := []string{r.declared.id, r.current.id}
	for _, s := range r.all() {
		known = append(known, s.revision)
	}
	migrate := func(id string) string {
		if i := slices.IndexFunc(known, func(full string) bool { return withoutLabels(full) == id }); i >= 0 {
			return known[i]
		}
		return id
	}
	r.state.Declared, r.state.Unverified = migrate(r.state.Declared), slices.Clone(r.state.Unverified)
	for i, id := range r.state.Unverified {
		r.state.Unverified[i] = migrate(id)
	}
}

// wasReadyFor reports whether a pod is confirmed to have been ready for the given time.
func (r *replicas) wasReadyFor(s *replica, wait time.Duration) bool {
	return r.d.WasReadyFor(minready.Readiness{Pod: pod.KeyOf(s.Pod), ReadySince: s.ReadySince, InspectedAt: s.InspectedAt}, wait, r.in.Now)
}

// observe finds the available pods, and marks their revisions as verified.
func (r *replicas) observe() {
	for _, s := range r.all() {
		if s.RunsCurrentSpec && r.unverified(r.target.id) && !r.unverified(s.revision) && r.onlyLabelsDiffer(s) {
			r.markVerified(r.target.id) // a label change restarts nothing, so it applies to all pods at once even if none is ready
		}
		if !s.ready() || !s.RunsCurrentSpec {
			continue
		}
		wait := r.minReady
		if r.unverified(s.revision) && s.revision != r.current.id {
			wait = max(wait, minready.StabilizationPeriod(s.StartLatency))
		}
		if s.available = r.wasReadyFor(s, wait); s.available {
			r.markVerified(s.revision)
		}
	}
}

// trackFailure remembers that the declared revision has failed, until a pod becomes available with it.
func (r *replicas) trackFailure() {
	if !r.unverified(r.declared.id) || r.unverified(r.current.id) || r.recreate {
		r.state.Failed = false
		return
	}
	for _, m := range r.in.OwnedPods { // includes the pods that a scale-down is about to remove
		if m.CrashLoops && RevisionOf(m.Pod) == r.declared.id {
			r.state.Failed = true
		}
	}
	if slices.ContainsFunc(r.all(), func(s *replica) bool { return s.revision == r.declared.id && s.RunsCurrentSpec }) &&
		r.deadlineExceeded() {
		r.state.Failed = true
	}
}

// trackPostponement remembers that the target cannot start, even if the pod that waited for it is deleted.
func (r *replicas) trackPostponement() {
	r.state.Postponed = (r.state.Postponed || slices.ContainsFunc(r.regular, postponed)) && !slices.ContainsFunc(r.regular, r.updated) &&
		r.unverified(r.target.id) && !r.unverified(r.current.id)
}

// trackCompletion completes the rollout and advances the current revision.
func (r *replicas) trackCompletion() {
	state := r.state
	allUpdated := !slices.ContainsFunc(r.regular, func(s *replica) bool { return !r.updated(s) })
	done := allUpdated && !slices.ContainsFunc(r.regular, unavailable) && !state.Failed // scaling to zero does not verify a failed revision
	// The first revision becomes available without a stabilization period, so completion waits for one.
	stayedReady := func(s *replica) bool { return r.wasReadyFor(s, minready.StabilizationPeriod(s.StartLatency)) }
	state.Complete = state.Complete && state.Replicas == r.replicas || done && (r.replicas == 0 || slices.ContainsFunc(r.regular, stayedReady))
	// One pod that never becomes available must not keep an ancient revision current.
	if !r.paused && (done || allUpdated && !r.unverified(r.target.id)) {
		r.current, state.Current, state.Replicas = r.target, r.target.spec, r.replicas
	}
}

// trackDeadline starts and stops the progress deadline, and rolls back when it is missed.
func (r *replicas) trackDeadline() {
	switch state := r.state; {
	case state.Complete || r.paused || r.deadline == 0 || slices.ContainsFunc(r.regular, func(s *replica) bool { return s.Stopped }):
		state.Started = pod.Timestamp{}
	case state.Started.IsZero() || state.Started.BootID != r.in.Now.BootID: // downtime of the node does not count
		state.Started = state.Started.AdvanceTo(r.in.Now)
	case !state.Tried && r.target.id != r.current.id && slices.ContainsFunc(r.regular, r.updated): // nor does waiting for an image or object
		state.Started, state.Tried = state.Started.AdvanceTo(r.in.Now), true
	case (state.InPlace || r.maxUnavailable == 0) && r.deadlineExceeded(): // an earlier rollout may have taken the pod down
		r.rollBack()
	}
}

// deadlineExceeded reports whether no pod of the target has become available within the progress deadline.
func (r *replicas) deadlineExceeded() bool {
	last := r.state.Started
	if last.IsZero() {
		return false
	}
	for _, s := range r.all() {
		if s.Unobserved {
			return false
		}
		if s.available && r.updated(s) && last.Before(s.ReadySince) {
			last = s.ReadySince
		}
	}
	deadline := last.Add(r.deadline)
	// A pod that was ready in time may finish its minReadySeconds.
	inTime := func(s *replica) bool {
		return r.updatedButUnavailable(s) && !s.Postponed && s.RunsCurrentSpec && s.ready() && s.ReadySince.Before(deadline)
	}
	return r.d.reached(deadline, r.in.Now) && !inTime(r.surge) && !slices.ContainsFunc(r.regular, inTime)
}

// rollBack restores the current revision if the target has never been available.
func (r *replicas) rollBack() {
	i := slices.IndexFunc(r.regular, func(s *replica) bool { return r.unverified(s.revision) })
	sameTemplate := r.target.hash == r.current.hash // a restart or a changed ConfigMap cannot be undone
	if i < 0 || sameTemplate || !r.unverified(r.target.id) || r.unverified(r.current.id) {
		return
	}
	r.state.FailedPod, r.target = r.regular[i].Pod.Name, r.current
	r.d.Events = append(r.d.Events,
		plan.Event{Type: corev1.EventTypeWarning, Reason: apps.ReasonRolledBack, Message: r.state.rollbackMessage()})
}

func (r *Rollout) rollbackMessage() string {
	return fmt.Sprintf("%s did not become available by the progress deadline; the previous revision runs until the template changes",
		r.FailedPod)
}
