package hotupgrade

import (
	"nodelet.dev/nodelet/internal/pod"
)

// This file is the state machine of one hot-upgrade sidecar. Each function whose name begins with "on" takes a state and the
// facts about what has happened, and returns the next state and the actions to apply. No other code chooses a state.
// observation.go and edit_facts.go gather the facts, actions.go carries out the actions, and doc.go explains the states.

// transition is the result of one step of the state machine.
type transition struct {
	next    pod.HotState
	actions []action // in order
	// cause describes how the new container has failed. The action restorePrevious records and reports it.
	cause string
}

func to(next pod.HotState, actions ...action) transition {
	return transition{next: next, actions: actions}
}

// action is a change to the slots, a request to the caller, or an event to report.
type action int

const (
	// These actions lead up to the handover.
	beginUpgrade      action = iota // remember the old slot's run, to detect a restart later
	startNew                        // assign the wanted revision and an unused version to the standby slot
	forceNewContainer               // recreate the standby slot even if the container that drains there has the same spec
	retryNew                        // count the crashes of the new slot from zero again
	markReady                       // record that the new slot may have taken over, and count its time as ready from now
	markSuperseded                  // record that a superseded version in the new slot may have taken over
	markTakeover                    // record that the old slot may be without traffic, although the new slot was never ready
	handOver                        // make the new slot the serving slot, and empty the old slot
	promoteNew                      // make the new slot the serving slot, so that the old slot can get the next revision

	// These actions lead to the stable state, after a handover or in a rollback.
	startProbeRound // discard the serving slot's probe results, and count its time as ready from now
	emptyNew        // return the new slot to the empty image
	restartOld      // recreate the serving slot, which then starts without a newer peer
	restorePrevious // recreate the serving slot with the previous revision
	finish          // clear the fields that only an upgrade in progress needs

	// If a slot already has the container that the wanted revision defines, these actions only record the new revision in the slot.
	relabelServing
	relabelStandby

	// Requests and events.
	rollBackPod // after this step, return all of the set's containers in the pod to the serving revision
	reportFailure
	reportUpgraded
	reportReverted
)

// observation holds the facts about both slots. The "new" slot has the newest version, and the "old" slot was the serving
// slot before the upgrade.
type observation struct {
	newHealthy     bool // the new container runs its current spec and is ready
	newRestarted   bool // the new container has restarted since it was last recorded as ready
	standbyEmptied bool // the standby slot runs the empty image

	// Each state reads only one of these groups of facts.
	startFacts
	handoverFacts
	rollbackFacts
}

// startFacts apply before the handover, while the new slot is the standby slot.
type startFacts struct {
	startFailed     bool // the revision has failed; see observeStart
	outage          bool // the new container has crashed, and the old container is not ready
	policyRollsBack bool // on-failure is not Hold, or the set no longer manages the pod
}

// handoverFacts apply after the handover, when the new slot is the serving slot.
type handoverFacts struct {
	newCrashed          bool // the new container has crashed since it was last recorded as ready
	newFailedProbe      bool // the new container has failed the probe, and is not just starting up after a reboot
	verificationOverdue bool // a progress deadline after the probe round began, the new container is unready or has not passed
	newVerified         bool // the new container has passed this round of the probe, and has stayed ready for long enough
	needsNoVerification bool // the new container has no probe, and the verification period is zero
}

// rollbackFacts apply in a rollback, when the old revision is in the serving slot.
type rollbackFacts struct {
	oldRestarted      bool            // the old container has restarted since the rollback began
	oldCanBeProbed    bool            // the old container is ready and has a network probe; an exec probe may pass without traffic
	oldProbe          pod.ProbeResult // the old container's result in this round of the probe
	oldConfigOutdated bool            // a restart would give the old container other values, such as a rotated Secret
	restartPending    bool            // a forced restart of the serving slot has neither happened nor hit an error
}

// onObservation takes one step, based on a current report of the pod's containers.
//
//nolint:cyclop,gocognit,funlen // the transition table
func onObservation(state pod.HotState, o observation) transition {
	switch state {
	case pod.HotStable:
		// Only an edit starts an upgrade. The worker restarts a stable sidecar like any other container.

	case pod.HotStarting:
		switch {
		case o.newHealthy:
			return to(pod.HotReady, markReady)
		case o.startFailed && o.policyRollsBack:
			return to(pod.HotFailed, reportFailure, rollBackPod)
		case o.startFailed:
			return to(pod.HotFailed, reportFailure)
		}

	case pod.HotFailed:
		// The policy Hold leaves the new container restarting, so the upgrade continues if it recovers.
		switch {
		case o.newHealthy:
			return to(pod.HotReady, markReady)
		case o.policyRollsBack:
			return to(state, rollBackPod)
		}

	case pod.HotReady:
		// The handover does not happen here, because it depends on the set's other sidecars. See onAllReady.
		switch {
		case !o.newHealthy:
			return to(pod.HotStartingAfterTakeover)
		case o.newRestarted:
			return to(state, markReady)
		}

	case pod.HotStartingAfterTakeover:
		// This state is like HotStarting, except that an outage causes a rollback even under the policy Hold. After a takeover, the
		// upgrade may be the cause of the outage.
		switch {
		case o.newHealthy:
			return to(pod.HotReady, markReady)
		case o.outage, o.startFailed && o.policyRollsBack:
			return to(pod.HotFailedAfterTakeover, reportFailure, rollBackPod)
		case o.startFailed:
			return to(pod.HotFailedAfterTakeover, reportFailure)
		}

	case pod.HotFailedAfterTakeover:
		switch {
		case o.newHealthy:
			return to(pod.HotReady, markReady)
		case o.outage, o.policyRollsBack:
			return to(state, rollBackPod)
		}

	case pod.HotDraining:
		// Both slots share the pod's network, so the old container may have answered the new container's probes. Only a round of the
		// probe that begins after the old container is gone can verify the new container (INV-41).
		switch {
		case o.newCrashed:
			return restore("exited")
		case o.newFailedProbe:
			return restore("failed its probe")
		case o.standbyEmptied && o.newHealthy && o.needsNoVerification:
			return to(pod.HotStable, finish, reportUpgraded)
		case o.standbyEmptied:
			return to(pod.HotVerifying, startProbeRound)
		case o.newHealthy && o.newRestarted: // for example after a reboot; probes that failed during the startup do not count
			return to(state, startProbeRound)
		}

	case pod.HotVerifying:
		switch {
		case o.newCrashed:
			return restore("exited")
		case o.newFailedProbe:
			return restore("failed its probe")
		case o.verificationOverdue:
			return restore("missed the progress deadline")
		case o.standbyEmptied && o.newHealthy && o.needsNoVerification:
			return to(pod.HotStable, finish, reportUpgraded)
		case o.newHealthy && o.newRestarted: // as in HotDraining
			return to(state, startProbeRound)
		case o.standbyEmptied && o.newHealthy && o.newVerified:
			return to(pod.HotStable, finish, reportUpgraded)
		}

	case pod.HotDrainingWithoutPrevious:
		// There is no revision to restore, so a failed probe would change nothing.
		if o.standbyEmptied {
			return to(pod.HotStable, finish)
		}

	case pod.HotRevertingAfterTakeover:
		switch {
		case !o.standbyEmptied: // wait: the new container may hold a port or a lock that the old container needs to restart
		case o.oldRestarted: // the old container has started without a newer peer, so it has the traffic
			return finishRollback(state, o)
		case o.oldCanBeProbed:
			return to(pod.HotProbingOld, startProbeRound)
		case o.oldConfigOutdated: // wait for an edit: the old container would restart with the values that have just failed
		default:
			return to(pod.HotReverting, restartOld)
		}

	case pod.HotProbingOld:
		switch {
		case !o.standbyEmptied: // wait, as above
		case o.oldRestarted, o.oldCanBeProbed && o.oldProbe == pod.Passed:
			return finishRollback(state, o)
		case o.oldCanBeProbed && o.oldProbe == pod.NoResult: // wait for the result
		case o.oldConfigOutdated: // wait for an edit, as above
		default:
			return to(pod.HotRestartingOld, restartOld)
		}

	case pod.HotReverting, pod.HotRestartingOld, pod.HotRestoring:
		// These states have the same transitions. They differ only in the overrides that the pod's worker gets (workerOverrides).
		if o.standbyEmptied {
			return finishRollback(state, o)
		}

	default:
		panic(unknownState(state))
	}
	return to(state)
}

// restore returns to the previous revision after the handover. The pod is down, so the failure policy does not matter.
func restore(cause string) transition {
	return transition{next: pod.HotRestoring, actions: []action{restorePrevious, rollBackPod}, cause: cause}
}

// finishRollback ends a rollback as soon as the serving slot has its final container, whether or not that container is ready.
func finishRollback(state pod.HotState, o observation) transition {
	if o.restartPending {
		return to(state)
	}
	return to(pod.HotStable, finish, reportReverted)
}

// onSupersededReady handles a container that became ready in the new slot after a later edit had replaced the slot's spec. That
// happens, for example, when the later edit's image cannot be pulled. The container does not run the wanted version, but it may
// have taken over the traffic.
func onSupersededReady(state pod.HotState) transition {
	switch state {
	case pod.HotStarting, pod.HotStartingAfterTakeover:
		return to(pod.HotStartingAfterTakeover, markSuperseded)
	case pod.HotFailed, pod.HotFailedAfterTakeover:
		return to(pod.HotFailedAfterTakeover, markSuperseded)
	default:
		return to(state)
	}
}

// onAllReady hands over once every new slot of the set in this pod has been ready for long enough. The sidecars switch
// together, so that the pod runs one revision of the set.
func onAllReady(state pod.HotState) transition {
	if state == pod.HotReady {
		return to(pod.HotDraining, handOver)
	}
	return to(state)
}

// edit holds the facts for giving the sidecar another revision.
type edit struct {
	servingMatches bool // the serving slot already has the container that the revision defines
	standbyMatches bool // the standby slot already has that container, and is not empty
	newHealthy     bool // a current report shows that the new container runs its spec and is ready
	// oldMayLackTraffic means that the old container has started since the upgrade began, or has yet to start. A container that starts
	// during an upgrade sees a newer peer, and so does not take the traffic.
	oldMayLackTraffic bool
	newMayHaveTraffic bool // the new container may have taken the traffic in its postStart hook, before it was ready
	oldCanBeProbed    bool // a probe can show whether the old slot has the traffic, so the slot may not need a restart
	justRestored      bool // restorePrevious has run in this step
}

// onEdit gives the sidecar another revision. An update, a revert by the user and a rollback are all edits.
//
//nolint:cyclop,funlen // the transition table
func onEdit(state pod.HotState, e edit) transition {
	switch state {
	case pod.HotStable, pod.HotReverting, pod.HotRestartingOld:
		if e.servingMatches {
			return to(state, relabelServing)
		}
		return to(pod.HotStarting, beginUpgrade, startNew)

	case pod.HotRevertingAfterTakeover, pod.HotProbingOld:
		// The old container may still be without traffic. If the next upgrade is rolled back, that rollback must check the old
		// container too, so the upgrade starts as if a takeover had happened.
		if e.servingMatches {
			return to(state, relabelServing)
		}
		return to(pod.HotStartingAfterTakeover, beginUpgrade, startNew)

	case pod.HotRestoring:
		switch {
		case e.servingMatches:
			return to(state, relabelServing)
		case e.justRestored: // the restored container has not started, so it has nothing to hand over
			return to(state)
		}
		return to(pod.HotStarting, beginUpgrade, startNew)

	case pod.HotDraining, pod.HotVerifying, pod.HotDrainingWithoutPrevious:
		if e.servingMatches {
			return to(state, relabelServing)
		}
		return to(pod.HotStarting, beginUpgrade, startNew, forceNewContainer)

	case pod.HotStarting, pod.HotFailed:
		switch {
		case e.servingMatches && (e.oldMayLackTraffic || e.newMayHaveTraffic || e.oldCanBeProbed):
			return to(pod.HotRevertingAfterTakeover, markTakeover, relabelServing, emptyNew)
		case e.servingMatches:
			return to(pod.HotReverting, relabelServing, emptyNew)
		case e.standbyMatches && state == pod.HotFailed:
			return to(pod.HotStarting, relabelStandby, retryNew)
		case e.standbyMatches:
			return to(state, relabelStandby)
		case e.newMayHaveTraffic:
			return to(pod.HotStartingAfterTakeover, markTakeover, startNew)
		}
		return to(pod.HotStarting, startNew)

	case pod.HotStartingAfterTakeover, pod.HotFailedAfterTakeover:
		switch {
		case e.servingMatches:
			return to(pod.HotRevertingAfterTakeover, relabelServing, emptyNew)
		case e.standbyMatches && state == pod.HotFailedAfterTakeover:
			return to(pod.HotStartingAfterTakeover, relabelStandby, retryNew)
		case e.standbyMatches:
			return to(state, relabelStandby)
		}
		return to(pod.HotStartingAfterTakeover, startNew)

	case pod.HotReady:
		// A healthy new container probably has the traffic, so it must not be stopped. Even a return to the old revision is therefore
		// another hot upgrade, which starts that revision in the old slot.
		switch {
		case e.servingMatches && !e.newHealthy:
			return to(pod.HotRevertingAfterTakeover, relabelServing, emptyNew)
		case e.standbyMatches:
			return to(state, relabelStandby)
		case e.newHealthy:
			return to(pod.HotStarting, promoteNew, beginUpgrade, startNew, forceNewContainer)
		}
		return to(pod.HotStartingAfterTakeover, startNew)

	default:
		panic(unknownState(state))
	}
}

// onRollbackAbandoned empties a failed slot when the pod has no revision left to return to. It acts like an edit to the revision
// that the serving slot already has.
func onRollbackAbandoned(state pod.HotState, oldMayLackTraffic bool) transition {
	if !HasFailed(state) {
		return to(state)
	}
	return onEdit(state, edit{servingMatches: true, oldMayLackTraffic: oldMayLackTraffic})
}

// Phase is a group of states. The status of a set shows the phase instead of the state.
type Phase string

const (
	phaseStable    Phase = ""
	phaseStarting  Phase = "Starting"
	phaseReady     Phase = "Ready"
	phaseFailed    Phase = "Failed"
	phaseResetting Phase = "Resetting"
	phaseReverting Phase = "Reverting"
)

// PhaseOf returns the phase of a state.
func PhaseOf(state pod.HotState) Phase {
	switch state {
	case pod.HotStable:
		return phaseStable
	case pod.HotStarting, pod.HotStartingAfterTakeover:
		return phaseStarting
	case pod.HotReady:
		return phaseReady
	case pod.HotFailed, pod.HotFailedAfterTakeover:
		return phaseFailed
	case pod.HotDraining, pod.HotVerifying, pod.HotDrainingWithoutPrevious:
		return phaseResetting
	case pod.HotRestoring, pod.HotReverting, pod.HotRevertingAfterTakeover, pod.HotProbingOld, pod.HotRestartingOld:
		return phaseReverting
	}
	panic(unknownState(state))
}

func unknownState(state pod.HotState) string {
	return "unknown state of a hot upgrade: " + string(state)
}

func isStable(state pod.HotState) bool    { return state == pod.HotStable }
func isVerifying(state pod.HotState) bool { return state == pod.HotVerifying }

// HasFailed reports whether the new slot has failed, and still has its container.
func HasFailed(state pod.HotState) bool { return PhaseOf(state) == phaseFailed }

// AwaitsHandover reports whether the new slot is ready, and is not the serving slot yet.
func AwaitsHandover(state pod.HotState) bool { return state == pod.HotReady }

// AwaitsNewSlot reports whether the upgrade waits for the new slot to become ready.
func AwaitsNewSlot(state pod.HotState) bool {
	return PhaseOf(state) == phaseStarting || PhaseOf(state) == phaseFailed
}

// IsEmptyingSlot reports whether the sidecar is past its handover or in a rollback, and is not stable yet. In those states the
// standby slot is being returned to the empty image, or has just been.
func IsEmptyingSlot(state pod.HotState) bool {
	return PhaseOf(state) == phaseResetting || PhaseOf(state) == phaseReverting
}

// mustCheckOldSlot reports whether a rollback has yet to make sure that the old slot has the traffic.
func mustCheckOldSlot(state pod.HotState) bool {
	return state == pod.HotRevertingAfterTakeover || state == pod.HotProbingOld
}

// FailedSlot returns the index of the slot in which the failed version ran. It is meaningful only during a rollback.
func FailedSlot(slots pod.Slots) int {
	if slots.State == pod.HotRestoring {
		return slots.Serving
	}
	return slots.Standby()
}

// IsDraining reports whether the standby slot's container may still be finishing its connections.
func IsDraining(state pod.HotState) bool {
	return state == pod.HotDraining || state == pod.HotDrainingWithoutPrevious || state == pod.HotRestoring
}

// InProgress reports whether a hot upgrade or its rollback is in progress.
func InProgress(inj pod.Injection) bool {
	return AnySidecar(inj, func(state pod.HotState) bool { return !isStable(state) })
}

// AnySidecar reports whether the predicate is true for the state of any hot-upgrade sidecar that a pod has from a set.
func AnySidecar(inj pod.Injection, is func(pod.HotState) bool) bool {
	for _, slots := range inj.HotUpgrades {
		if is(slots.State) {
			return true
		}
	}
	return false
}
