package hotupgrade

import (
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// This file turns the state of a pod's containers into the facts that onObservation in states.go reads.

const (
	// maxRestarts is the number of restarts of the new container at which a hot upgrade fails, unless the revision is on trial.
	maxRestarts = 3
	// startupAllowance is how long the new slot may fail the handover probe after a restart that was not a crash, such as a reboot.
	startupAllowance = 30 * time.Second
)

// observe returns the facts about a sidecar. It gathers all three groups of facts, although each state reads only one group. Some
// facts change as time passes, so it also schedules a decision for each of those times.
func (s *Sidecar) observe(r *Rollout) observation {
	o := observation{
		newHealthy:     s.newest().healthy(),
		newRestarted:   s.newest().Restarts != s.Slots.ReadyRestarts,
		standbyEmptied: s.standbySlot().Empty && s.standby().RunsCurrentSpec,
		startFacts:     s.observeStart(r),
		rollbackFacts:  s.observeRollback(),
	}
	o.handoverFacts = s.observeHandover(r, o)
	return o
}

// observeStart returns the facts that apply before the handover.
func (s *Sidecar) observeStart(r *Rollout) startFacts {
	old, candidate := s.old(), s.candidate()

	overdue := r.DeadlinePassed(r.AssignedAt)
	// Any restart counts, including a restart that a reboot caused, and the replacement of the empty image.
	keepsRestarting := candidate.RunsCurrentSpec && candidate.Restarts-s.Slots.StartRestarts >= maxRestarts
	// No corrected revision will reach an unmanaged pod, so an error such as a failed pull is final.
	stuck := r.Unmanaged && candidate.Problem != ""

	// The three limits above apply to an upgrade that is not a trial, such as an upgrade back to the good revision. For a trial,
	// package revision decides whether the revision has failed.
	failed := overdue || keepsRestarting || stuck
	if r.OnTrial {
		failed = r.TrialFailed
	}
	return startFacts{
		startFailed: failed,
		// An unready old slot alone is not an outage, because both slots are also unready while the pod starts after a reboot.
		outage:          candidate.Crashed && !old.Ready,
		policyRollsBack: r.Options.OnFailure != kruise.FailHold || r.Unmanaged,
	}
}

// observeHandover returns the facts that apply after the handover. o has the facts that all states share.
func (s *Sidecar) observeHandover(r *Rollout, o observation) (facts handoverFacts) {
	promoted := s.promoted()
	probe := promoted.handoverResult(s.Slots.ProbeRound)
	wasInterrupted := promoted.Exited || o.newRestarted
	facts.newCrashed = wasInterrupted && promoted.Crashed
	facts.needsNoVerification = promoted.Probe == nil && r.VerificationPeriod == 0

	if probe == pod.Failed {
		allowance := max(startupAllowance, r.Options.MinReady)
		isStartingUp := wasInterrupted && !r.Elapsed(promoted.Started, allowance)
		facts.newFailedProbe = !isStartingUp
	}

	if !isVerifying(s.Slots.State) { // the remaining facts would only schedule needless inspections
		return facts
	}
	hasPassed := promoted.Ready && probe == pod.Passed
	switch {
	case !hasPassed:
		facts.verificationOverdue = r.DeadlinePassed(s.Slots.Since)
	case o.standbyEmptied && o.newHealthy:
		facts.newVerified = r.WasReadyFor(s.Slots.Since, r.VerificationPeriod)
	}
	return facts
}

// observeRollback returns the facts that apply in a rollback.
func (s *Sidecar) observeRollback() rollbackFacts {
	old := s.old()
	return rollbackFacts{
		// A restart counts only if the old container was running when the rollback began. Otherwise the container may have been
		// created before the rollback, with the newer peer in its environment, and so may start without taking the traffic.
		oldRestarted:      !s.Slots.OldRun.NotRunning && old.Restarts != s.Slots.OldRun.Restarts,
		oldCanBeProbed:    old.canProveTraffic(),
		oldProbe:          old.handoverResult(s.Slots.ProbeRound),
		oldConfigOutdated: old.ConfigOutdated,
		restartPending:    s.restartIsPending(),
	}
}

// restartIsPending reports whether a forced restart of the serving slot has neither happened nor hit an error. A rollback before the
// handover restarts the old slot, and a rollback after the handover restarts the new slot. Each is the serving slot at that time.
func (s *Sidecar) restartIsPending() bool {
	isForced := s.servingSlot().ForceRestartVersion != 0
	hasEnded := s.serving().RunsCurrentSpec || s.serving().Problem != ""
	return isForced && !hasEnded
}

// supersededIsReady reports whether the standby slot still runs the container of a superseded version, and that container is
// ready. A version is superseded when a later edit has given its slot another spec.
func (s *Sidecar) supersededIsReady() bool {
	return s.Slots.SupersededVersion != 0 && !s.standby().RunsCurrentSpec && s.standby().Ready
}
