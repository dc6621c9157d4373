package hotupgrade

import (
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// ReasonFailed is the reason of the event for an upgrade that has failed.
const ReasonFailed = "SidecarUpgradeFailed"

// Rollout holds what the state machine must know about a sidecar's pod, and about the rollout of the sidecar's set.
type Rollout struct {
	Timers
	Options   kruise.Extension
	Revisions injection.RevisionIndex
	// AssignedAt is when the pod got its revision. The progress deadline runs from that time.
	AssignedAt pod.Timestamp
	// Observable means that the reported state of the pod's containers is current, and that the pod is not suspended.
	Observable bool
	// Unmanaged means that the set was deleted or no longer selects the pod, so no corrected revision will reach the pod.
	Unmanaged bool
	// OnTrial means that no pod of the group has been available with the new revision yet. Package revision then decides whether
	// the upgrade has failed, by the same rules as for any other revision.
	OnTrial bool
	// TrialFailed means that package revision has stopped the rollout of the new revision. It is read only if OnTrial is set.
	TrialFailed bool
	// VerificationPeriod is how long the new container must stay ready after the old container is gone.
	VerificationPeriod time.Duration
}

// Timers report whether a period has passed. If it has not, they schedule another decision for the end of the period.
type Timers interface {
	Elapsed(since pod.Timestamp, period time.Duration) bool
	DeadlinePassed(start pod.Timestamp) bool
	WasReadyFor(since pod.Timestamp, period time.Duration) bool
}

// Sidecar is one hot-upgrade sidecar of a pod during a decision. Its methods change Slots, from which package injection derives
// the specs of the two containers. The pod's worker then swaps those containers like any other container whose spec has changed.
type Sidecar struct {
	Name       string // the name of the container in the set
	Slots      pod.Slots
	Containers [2]ContainerState // as observed, by slot
	Now        pod.Timestamp
	// UnusedVersion is the SIDECARSET_VERSION for a container that starts now.
	UnusedVersion int64

	// Besides changing Slots, the methods leave their results in the following fields.
	Events            []plan.Event
	Started           bool   // a new container with UnusedVersion was assigned to the standby slot
	RestoreCause      string // why the serving slot got its previous revision back, with UnusedVersion; "" if it did not
	RollbackRequested bool   // the caller must roll back all of the set's containers in the pod

	wanted pod.SidecarRevision // the revision that the current edit assigns
}

// Advance takes one step after the pod's worker has reported the state of the containers. It takes only one step, because the
// next step depends on how the containers respond.
func (s *Sidecar) Advance(r *Rollout) {
	if isStable(s.Slots.State) {
		return
	}
	s.forgetSuperseded()
	if s.supersededIsReady() {
		s.apply(onSupersededReady(s.Slots.State))
	}
	s.apply(onObservation(s.Slots.State, s.observe(r)))
}

// HandOver makes a ready new slot the serving slot. The caller must wait until all new slots of the set have stayed ready.
func (s *Sidecar) HandOver() { s.apply(onAllReady(s.Slots.State)) }

// Assign gives the sidecar a revision. justRestored means that the sidecar got its previous revision back earlier in this
// decision.
func (s *Sidecar) Assign(revision pod.SidecarRevision, r *Rollout, justRestored bool) {
	s.wanted = revision
	s.rememberSuperseded()
	s.apply(onEdit(s.Slots.State, s.observeEdit(r, justRestored)))
}

// AbandonRollback empties a failed slot, because the pod has no revision left to return to.
func (s *Sidecar) AbandonRollback() {
	s.wanted = s.servingSlot().Revision
	s.apply(onRollbackAbandoned(s.Slots.State, s.oldMayLackTraffic()))
}

// Replay puts a stable sidecar into the state of an upgrade from the revision current to the revision next. It is used when the
// agent adopts a pod in which it finds that upgrade in progress.
func (s *Sidecar) Replay(current, next pod.SidecarRevision) {
	s.servingSlot().Revision = current
	s.wanted, s.UnusedVersion = next, s.servingSlot().Version+1
	s.apply(onEdit(s.Slots.State, edit{}))
}
