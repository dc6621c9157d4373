package sidecarset

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// The two containers (slots) of a hot-upgrade sidecar share the pod's network, so either may answer the other's probe.
// After the old one has handed over its traffic and is reset to the empty image, the new one must therefore pass the
// probe again (INV-41). Incrementing ProbeRound discards earlier probe results.

// verifyHandover advances a SlotResetting upgrade: state is the new slot, and other the old one, which drains.
func (h *upgradeStep) verifyHandover(names [2]string, s *pod.Slots, state, other ContainerState) {
	if s.Previous == "" { // started by a release that stored no rollback target
		if other.RunsCurrentSpec {
			*s = finishUpgrade(*s, h.now)
		}
		return
	}
	if why := h.handoverFailure(s, state); why != "" {
		h.eventf(corev1.EventTypeWarning, reasonFailed, "Container %s %s after it took over with revision %s; starting revision %s again",
			names[s.Serving], why, formatRevision(s.Slot[s.Serving].Revision), WithoutConfigHashes(s.Previous))
		h.injection.Cause = why + " after it took over"
		*s, h.needsRollback, h.usedSlotVersion = restorePreviousRevision(*s, h.nextSlotVersion, h.now), true, true
		return
	}
	healthy := state.RunsCurrentSpec && state.Ready
	if healthy && state.Restarts != s.ReadyRestarts { // as after a reboot: failures during its startup do not count
		s.Since, s.ReadyRestarts, s.ProbeRound = h.now, state.Restarts, s.ProbeRound+1
	}
	if other.RunsCurrentSpec && h.probeAfterPeerReset(s, state) == pod.Passed && healthy && h.wasReadyFor(s.Since, h.minReadyAfterPeerReset) {
		*s = finishUpgrade(*s, h.now)
		h.eventf(corev1.EventTypeNormal, "ResetContainerSucceed", "Container %s serves, and %s runs the empty image",
			names[s.Serving], names[1-s.Serving])
	}
}

// startupAllowance is how long an unverified slot may fail its probe after an external restart, such as a reboot.
const startupAllowance = 30 * time.Second

// handoverFailure returns how the slot that took over has failed, or "".
func (h *upgradeStep) handoverFailure(s *pod.Slots, state ContainerState) string {
	restarted := state.Exited || state.Restarts != s.ReadyRestarts
	switch {
	case restarted && state.Crashed:
		return "exited"
	case state.handoverResult(s.ProbeRound) == pod.Failed &&
		(!restarted || h.elapsed(state.Started, max(startupAllowance, h.options.MinReady))):
		return "failed its probe"
	case s.ProbedAfterReset && (!state.Ready || state.handoverResult(s.ProbeRound) != pod.Passed) &&
		h.elapsed(h.clampToSandboxStart(s.Since), h.options.Deadline):
		return "missed the progress deadline"
	}
	return ""
}

// probeAfterPeerReset returns the result of probes that began after the other slot was emptied. The first call requests them.
func (h *upgradeStep) probeAfterPeerReset(s *pod.Slots, state ContainerState) pod.ProbeResult {
	if !s.ProbedAfterReset {
		s.ProbedAfterReset, s.Since, s.ProbeRound = true, h.now, s.ProbeRound+1
	}
	return state.handoverResult(s.ProbeRound)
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

// restorePreviousRevision restarts the previous revision in a slot that failed after taking over. It needs no handover
// from the failed container, and the other slot continues to drain.
func restorePreviousRevision(s pod.Slots, version int64, now pod.Timestamp) pod.Slots {
	s.Slot[s.Serving] = pod.Slot{Revision: s.Previous, Version: version, ForceRestartVersion: version}
	s = enterPhase(s, pod.SlotReverting, now)
	s.Restoring = true
	return s
}

// advanceRevert advances a SlotReverting upgrade: state is the serving slot, and other the one that is emptied.
func (h *upgradeStep) advanceRevert(names [2]string, s *pod.Slots, state, other ContainerState) {
	if !other.RunsCurrentSpec { // a restart must wait, because the other slot may hold resources that the serving one needs
		return
	}
	if s.TakeoverVersion != 0 && (s.ServingRestarts == notStarted || state.Restarts == s.ServingRestarts) && !h.ensureServing(s, state) {
		return
	}
	if s.Slot[s.Serving].ForceRestartVersion != 0 && !state.RunsCurrentSpec && state.Problem == "" {
		return
	}
	*s = finishUpgrade(*s, h.now)
	h.eventf(corev1.EventTypeNormal, "SidecarReverted", "The upgrade was rolled back; container %s serves", names[s.Serving])
}

// ensureServing restarts a slot that may have handed over its traffic, unless a network probe shows that it still serves.
func (h *upgradeStep) ensureServing(s *pod.Slots, state ContainerState) (serves bool) {
	if state.Ready && state.Probe != nil && state.Probe.Exec == nil {
		if result := h.probeAfterPeerReset(s, state); result != pod.Failed {
			return result == pod.Passed
		}
	}
	if !state.ConfigOutdated { // otherwise it would restart with the configuration that has just failed
		s.Slot[s.Serving].ForceRestartVersion, s.TakeoverVersion = s.TakeoverVersion, 0
	}
	return false
}

// drainSeconds reads the drain time from the emptied slot, which keeps the revision that began the drain.
func (l RevisionIndex) drainSeconds(s pod.Slots) *int64 {
	if set := l.Of(s.Slot[1-s.Serving].Revision); set != nil {
		return kruise.ExtensionOf(set).DrainSeconds
	}
	return nil
}

// slotOverrides returns the pod worker's overrides for the slots of a container.
func slotOverrides(sidecarName string, s pod.Slots, drainSeconds *int64) map[string]pod.SlotOverride {
	var serving, other pod.SlotOverride
	switch {
	case s.Phase == pod.SlotResetting:
		serving.ProbeRound, other.GraceSeconds = s.ProbeRound, drainSeconds
	case s.Restoring:
		serving.RecreateImmediately, serving.GraceSeconds, other.GraceSeconds = true, new(int64), drainSeconds
	case s.ProbedAfterReset:
		serving.ProbeRound = s.ProbeRound
	case s.Phase == pod.SlotStarting && s.SupersededVersion == 0 && s.TakeoverVersion == 0 && s.Slot[s.Working].ForceRestartVersion == 0:
		other.GraceSeconds = new(int64) // the empty image has no connections to drain
	default:
		return nil
	}
	names := kruise.SlotNames(sidecarName)
	return map[string]pod.SlotOverride{names[s.Serving]: serving, names[1-s.Serving]: other}
}
