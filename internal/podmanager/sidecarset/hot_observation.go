package sidecarset

import (
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// This file turns the state of a pod's containers into the facts that the transitions in hot_upgrade.go read.

const (
	// maxRestarts is the number of restarts of the new container at which a hot upgrade fails.
	maxRestarts = 3
	// startupAllowance is how long an unproven slot may fail its probe after a restart that was not a crash, such as a
	// reboot.
	startupAllowance = 30 * time.Second
)

// observe returns the facts about a sidecar. It also schedules a decision for each time at which one of them changes.
func (s *podStep) observe(h *hotSidecar) observation {
	o := observation{
		newHealthy:     h.working().healthy(),
		newRestarted:   h.working().Restarts != h.slots.ReadyRestarts,
		standbyEmptied: h.standby().RunsCurrentSpec,
	}
	s.observeStart(h, &o)
	s.observeHandover(h, &o)
	h.observeRollback(&o)
	return o
}

// observeStart adds the facts about a new container in the standby slot.
func (s *podStep) observeStart(h *hotSidecar, o *observation) {
	oldSlot, newSlot := h.serving(), h.standby()

	overdue := s.deadlinePassed(s.injection.Updated)
	// Any restart counts, including one that a reboot caused, and the replacement of the placeholder.
	keepsRestarting := newSlot.RunsCurrentSpec && newSlot.Restarts-h.slots.StartRestarts >= maxRestarts
	// Nobody will fix the revision of an unmanaged pod, so an error such as a failed pull is final.
	stuck := s.unmanaged && newSlot.Problem != ""

	o.startFailed = overdue || keepsRestarting || stuck
	o.bothDown = newSlot.Crashed && !oldSlot.Ready
	o.rollsBack = s.options.OnFailure == kruise.FailRollback || s.unmanaged
}

// observeHandover adds the facts about a new container in the serving slot.
func (s *podStep) observeHandover(h *hotSidecar, o *observation) {
	newSlot := h.serving()
	probe := newSlot.handoverResult(h.slots.ProbeRound)
	interrupted := newSlot.Exited || o.newRestarted
	o.newExited = interrupted && newSlot.Crashed

	if probe == pod.Failed {
		startingUp := interrupted && !s.elapsed(newSlot.Started, max(startupAllowance, s.options.MinReady))
		o.newFailedProbe = !startingUp
	}

	period := s.proofPeriod()
	o.needsNoProof = newSlot.Probe == nil && period == 0
	switch {
	case !awaitsProof(h.slots.State): // the remaining facts would only schedule needless inspections
	case !newSlot.Ready || probe != pod.Passed:
		o.proofOverdue = s.deadlinePassed(h.slots.Since)
	case o.standbyEmptied && o.newHealthy:
		o.newProven = s.wasReadyFor(h.slots.Since, period)
	}
}

// proofPeriod returns how long the new container must stay ready after the old one is gone. Only the first pod of a
// revision has to wait.
func (s *podStep) proofPeriod() time.Duration {
	if s.decider.isVerified(s.injection.Revision) {
		return 0
	}
	return s.decider.StabilizationPeriod
}

// observeRollback adds the facts about an old container in the serving slot.
func (h *hotSidecar) observeRollback(o *observation) {
	oldSlot := h.serving()
	// A container that was not running when the rollback began may have been created already, with the newer peer in its
	// environment. Its start then proves nothing.
	o.oldRestarted = !h.slots.OldRun.NotRunning && oldSlot.Restarts != h.slots.OldRun.Restarts

	hasNetworkProbe := oldSlot.Probe != nil && oldSlot.Probe.Exec == nil
	o.oldCanBeProbed = oldSlot.Ready && hasNetworkProbe
	o.oldProbe = oldSlot.handoverResult(h.slots.ProbeRound)
	o.oldConfigOutdated = oldSlot.ConfigOutdated

	restartForced := h.slots.Slot[h.slots.Serving].ForceRestartVersion != 0
	o.restartPending = restartForced && !oldSlot.RunsCurrentSpec && oldSlot.Problem == ""
}

// supersededIsReady reports whether the standby slot runs a ready container of a version that a later edit has replaced.
func (h *hotSidecar) supersededIsReady() bool {
	return h.slots.SupersededVersion != 0 && !h.standby().RunsCurrentSpec && h.standby().Ready
}

// observeEdit returns the facts for giving a sidecar its wanted revision.
func (s *podStep) observeEdit(h *hotSidecar) edit {
	matches := func(slot pod.Slot) bool {
		return !slot.Empty && s.decider.Revisions.keepsContainer(h.name, slot.Revision, h.wanted)
	}
	serving, standby := h.slots.Slot[h.slots.Serving], h.slots.Slot[h.slots.Standby()]
	return edit{
		servingMatches: matches(serving),
		standbyMatches: matches(standby),
		newHealthy:     s.pod.isObservable() && h.working().healthy(),
		oldMayBeIdle:   h.oldMayBeIdle(),
		justRestored:   serving.Version == h.unusedVersion,
	}
}

// oldMayBeIdle reports whether the old container has started since the upgrade began, or has yet to start.
func (h *hotSidecar) oldMayBeIdle() bool {
	run := h.serving().run()
	return run.NotRunning || run != h.slots.OldRun
}

// emptyingBlocksEdits reports whether a sidecar that is emptying a slot must finish before it gets another revision.
// It need not if it is stuck, because that revision may be the fix.
func (h *hotSidecar) emptyingBlocksEdits() bool {
	standby := h.standby()
	switch {
	case standby.Problem != "" || standby.UpdateBlocked:
		return false
	case !standby.RunsCurrentSpec:
		return true
	}
	awaitsBetterConfig := mustCheckOldSlot(h.slots.State) && h.serving().ConfigOutdated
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

// handoverResult returns the result of a round of the Handover probe. A container without probes passes.
func (c ContainerState) handoverResult(round int32) pod.ProbeResult {
	switch {
	case c.Probe == nil:
		return pod.Passed
	case c.Probed.Round != round:
		return pod.NoResult
	}
	return c.Probed.Handover
}
