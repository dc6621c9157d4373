package hotupgrade

import (
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// This file turns the state of a pod's containers into the facts that the transitions in states.go read.

const (
	// maxRestarts is the number of restarts of the new container at which a hot upgrade fails, unless the revision is on trial.
	maxRestarts = 3
	// startupAllowance is how long the new slot may fail the handover probe after a restart that was not a crash, such as a reboot.
	startupAllowance = 30 * time.Second
)

// observe returns the facts about a sidecar. Some facts change as time passes, so it also schedules a decision for each of those
// times.
func (s *Sidecar) observe(r *Rollout) observation {
	o := observation{
		newHealthy:     s.working().healthy(),
		newRestarted:   s.working().Restarts != s.Slots.ReadyRestarts,
		standbyEmptied: s.standbySlot().Empty && s.standby().RunsCurrentSpec,
		startFacts:     s.observeStart(r),
		rollbackFacts:  s.observeRollback(),
	}
	o.handoverFacts = s.observeHandover(r, o)
	return o
}

func (s *Sidecar) observeStart(r *Rollout) startFacts {
	oldSlot, newSlot := s.serving(), s.standby()

	overdue := r.DeadlinePassed(r.AssignedAt)
	// Any restart counts, including one that a reboot caused, and the replacement of the empty image.
	keepsRestarting := newSlot.RunsCurrentSpec && newSlot.Restarts-s.Slots.StartRestarts >= maxRestarts
	// No corrected revision will reach an unmanaged pod, so an error such as a failed pull is final.
	stuck := r.Unmanaged && newSlot.Problem != ""

	// The three limits above apply to an upgrade that is not a trial, such as an upgrade back to the good revision. For a trial,
	// package revision decides whether the revision has failed.
	failed := overdue || keepsRestarting || stuck
	if r.OnTrial {
		failed = r.TrialFailed
	}
	return startFacts{
		startFailed: failed,
		// An unready old slot alone is not an outage, because both slots are also unready while the pod starts after a reboot.
		outage:          newSlot.Crashed && !oldSlot.Ready,
		policyRollsBack: r.Options.OnFailure != kruise.FailHold || r.Unmanaged,
	}
}

func (s *Sidecar) observeHandover(r *Rollout, o observation) (facts handoverFacts) {
	newSlot := s.serving()
	probe := newSlot.handoverResult(s.Slots.ProbeRound)
	interrupted := newSlot.Exited || o.newRestarted
	facts.newCrashed = interrupted && newSlot.Crashed

	if probe == pod.Failed {
		startingUp := interrupted && !r.Elapsed(newSlot.Started, max(startupAllowance, r.Options.MinReady))
		facts.newFailedProbe = !startingUp
	}

	facts.needsNoVerification = newSlot.Probe == nil && r.VerificationPeriod == 0
	switch {
	case !isVerifying(s.Slots.State): // the remaining facts would only schedule needless inspections
	case !newSlot.Ready || probe != pod.Passed:
		facts.verificationOverdue = r.DeadlinePassed(s.Slots.Since)
	case o.standbyEmptied && o.newHealthy:
		facts.newVerified = r.WasReadyFor(s.Slots.Since, r.VerificationPeriod)
	}
	return facts
}

func (s *Sidecar) observeRollback() rollbackFacts {
	oldSlot := s.serving()
	hasNetworkProbe := oldSlot.Probe != nil && oldSlot.Probe.Exec == nil
	restartForced := s.servingSlot().ForceRestartVersion != 0
	return rollbackFacts{
		// A restart counts only if the old container was running when the rollback began. Otherwise the container may have been
		// created before the rollback, with the newer peer in its environment, and so may start without taking the traffic.
		oldRestarted:      !s.Slots.OldRun.NotRunning && oldSlot.Restarts != s.Slots.OldRun.Restarts,
		oldCanBeProbed:    oldSlot.Ready && hasNetworkProbe,
		oldProbe:          oldSlot.handoverResult(s.Slots.ProbeRound),
		oldConfigOutdated: oldSlot.ConfigOutdated,
		restartPending:    restartForced && !oldSlot.RunsCurrentSpec && oldSlot.Problem == "",
	}
}

// supersededIsReady reports whether the standby slot still runs the container of a superseded version, and that container is
// ready. A version is superseded when a later edit has given its slot another spec.
func (s *Sidecar) supersededIsReady() bool {
	return s.Slots.SupersededVersion != 0 && !s.standby().RunsCurrentSpec && s.standby().Ready
}

// observeEdit returns the facts for giving a sidecar its wanted revision.
func (s *Sidecar) observeEdit(r *Rollout, justRestored bool) edit {
	matches := func(slot *pod.Slot) bool {
		return !slot.Empty && r.Revisions.KeepsContainer(s.Name, slot.Revision, s.wanted)
	}
	return edit{
		servingMatches: matches(s.servingSlot()),
		standbyMatches: matches(s.standbySlot()),
		newHealthy:     r.Observable && s.working().healthy(),
		oldMayNotServe: s.oldMayNotServe(),
		newMayServe:    s.newMayServe(r),
		oldCanBeProbed: s.observeRollback().oldCanBeProbed,
		justRestored:   justRestored,
	}
}

// newMayServe reports whether the new container may have taken the traffic before it became ready. That is possible if the
// container has a postStart hook, has started, and has not crashed.
func (s *Sidecar) newMayServe(r *Rollout) bool {
	set, newSlot := r.Revisions[s.standbySlot().Revision.Name], s.standby()
	if set == nil || !newSlot.RunsCurrentSpec || newSlot.Crashed {
		return false
	}
	spec, _ := pod.Find(injection.AsPodSpec(set), s.Name)
	return spec != nil && pod.HookOf(spec, pod.PostStart) != nil
}

// oldMayNotServe reports whether the old container may be without traffic because it has seen a newer peer at its start. That is
// possible if the container has started since the upgrade began, or has yet to start.
func (s *Sidecar) oldMayNotServe() bool {
	run := s.serving().run()
	return run.NotRunning || run != s.Slots.OldRun
}

// EmptyingBlocksEdits reports whether the sidecar is emptying a slot, and must finish that before it gets another revision. A
// sidecar that is stuck does not block an edit, because the next revision may be the fix.
func (s *Sidecar) EmptyingBlocksEdits() bool {
	standby := s.standby()
	switch {
	case !IsEmptyingSlot(s.Slots.State):
		return false
	case standby.Problem != "" || standby.UpdateBlocked:
		return false
	case !standby.RunsCurrentSpec:
		return true
	}
	awaitsBetterConfig := mustCheckOldSlot(s.Slots.State) && s.serving().ConfigOutdated
	return !awaitsBetterConfig
}

// healthy reports whether a container was started from its current spec and is ready.
func (c ContainerState) healthy() bool { return c.RunsCurrentSpec && c.Ready }

// run identifies the container's current run.
func (c ContainerState) run() pod.ContainerRun {
	if !c.RunsCurrentSpec || c.Exited {
		return pod.ContainerRun{NotRunning: true}
	}
	return pod.ContainerRun{Restarts: c.Restarts}
}

// handoverResult returns the container's result in the given round of the handover probe. A container without probes passes.
func (c ContainerState) handoverResult(round int32) pod.ProbeResult {
	switch {
	case c.Probe == nil:
		return pod.Passed
	case c.Probed.Round != round:
		return pod.NoResult
	}
	return c.Probed.Handover
}
